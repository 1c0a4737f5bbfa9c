"""The completion scripts for bash, zsh and fish.

Click's own scripts are not used: they add a space after a final `=`, and complete nothing after `--flag=`.
"""

_BASH = """\
_pyswarm_completion() {
    # Pass the line as typed, because bash splits COMP_WORDS at every `=` and `:`.
    local line=${COMP_LINE:0:COMP_POINT} response type value
    [[ $line == *[[:space:]] ]] && line+="''"
    response=$(env COMP_WORDS="$line" COMP_CWORD=-1 _PYSWARM_COMPLETE=bash_complete "$1")
    COMPREPLY=()
    while IFS=, read -r type value; do
        case $type in
            dir) compopt -o dirnames ;;
            file) compopt -o default ;;
            plain)
                COMPREPLY+=("$value")
                [[ $value == *= ]] && compopt -o nospace
                ;;
        esac
    done <<< "$response"
    return 0
}

complete -o nosort -F _pyswarm_completion pyswarm
"""

_ZSH = """\
#compdef pyswarm

_pyswarm_completion() {
    local -a response plain described open
    local type key description flag=''
    (( ! $+commands[pyswarm] )) && return 1
    response=("${(@f)$(env COMP_WORDS="${words[*]}" COMP_CWORD=$((CURRENT-1)) _PYSWARM_COMPLETE=zsh_complete pyswarm)}")
    [[ ${words[CURRENT]} == --*=* ]] && flag=${words[CURRENT]%%=*}=
    for type key description in "${(@)response}"; do
        case $type in
            dir) compset -P "$flag"; _path_files -/ ;;
            file) compset -P "$flag"; _path_files -f ;;
            plain)
                if [[ $key == *= ]]; then
                    open+=("$flag$key")
                elif [[ $description == _ ]]; then
                    plain+=("$flag$key")
                else
                    described+=("$flag$key:$description")
                fi
                ;;
        esac
    done
    (( $#described )) && _describe -V unsorted described -U
    (( $#plain )) && compadd -U -V unsorted -a plain
    (( $#open )) && compadd -U -S '' -V unsorted -a open
    return 0
}

if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    _pyswarm_completion "$@"
else
    compdef _pyswarm_completion pyswarm
fi
"""

_FISH = """\
function _pyswarm_completion
    set -l word (commandline -ct)
    set -l flag (string match -r -- '^--[^=]+=' $word)
    set -l response (env _PYSWARM_COMPLETE=fish_complete COMP_WORDS=(commandline -cp) COMP_CWORD=$word pyswarm)
    for completion in $response
        set -l parts (string split -m 1 , -- $completion)
        switch $parts[1]
            case dir
                __fish_complete_directories (string replace -- "$flag" '' $word) | string replace -r -- '^' "$flag"
            case file
                __fish_complete_path (string replace -- "$flag" '' $word) | string replace -r -- '^' "$flag"
            case plain
                echo "$flag$parts[2]"
        end
    end
end

complete --no-files --command pyswarm --arguments '(_pyswarm_completion)'
"""

SCRIPTS = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH}

name: Bug report
description: Something does not work as the manual says
body:
  - type: markdown
    attributes:
      value: >-
        Report a vulnerability privately instead: see SECURITY.md.
        Remove passwords, tokens and private addresses from all that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: The commands, their output, what you expected, and the smallest compose file that shows it.
    validations: {required: true}
  - type: textarea
    id: check
    attributes:
      label: Output of `pyswarm check`
      description: Run it as root on the affected node.
      render: text
    validations: {required: true}
  - type: textarea
    id: info
    attributes:
      label: Output of `pyswarm info` and `pyswarm version`
      render: text
    validations: {required: true}
  - type: textarea
    id: logs
    attributes:
      label: Output of `pyswarm explain`, and the end of `journalctl -u pyswarm`
      render: text

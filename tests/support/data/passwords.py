"""Hashes for the passwords of routes. All but `TWO` are hashes of `one`."""

BCRYPT = "$2y$05$abcdefghijklmnopqrstuuuLZW9x3q.ZSiA0aOz2IIJndlFR9/Q16"
SHA_512 = "$6$saltsalt$kiRCEN9h6.zvW9LfVNgSwgm2787.AP2FffCmRoXgfIr6JNAEomr.2TTu4gXSLZC8ktz9QdSO9U53P04XAACMi1"
SHA_256 = "$5$rounds=1000$salt$o5a4W36GiQx5S8yqOpnz8PiOuK2pLD6VWBcIlFOvyT9"
TWO = "$5$salt$bccTgAy9IaUk9cnUjKn/k3FMxTZEa49LftxmpJqeW/C"

# Plain values of YAML, variables and env files.
version: "3.8"
services:
  values:
    image: busybox:${TAG:-1.36}
    env_file: [values/first.env, values/second.env]
    environment:
      ONE: 1
      FLOAT: 1.10
      BIG: 1234567.5
      SMALL: 0.00001
      EXPONENT: 1e3
      HEX: 0x1F
      LONG: 123456789012
      UNSET:
      EMPTY: ""
      DOLLAR: $$HOME
      DEFAULT: ${NONE-a b}:${NONE:-}
      TEMPLATE: '{{.Task.Slot}}'
      FOLDED: >
        two
        lines
      LITERAL: |
        two
        lines
    deploy:
      replicas: ${REPLICAS:-3}
  list:
    image: busybox
    environment: [A=1, "B=a = b", UNSET, EMPTY=, 'QUOTED="x"']

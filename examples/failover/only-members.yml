# Add this file to compose.yml with a second -c, to start the members while your old service `db` still serves.
services:
  db: &left-out {profiles: [later]}
  db-dump-1: *left-out
  db-dump-2: *left-out

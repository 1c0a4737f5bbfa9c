# What the probes have observed under Docker Compose. tests/README.md says how to record it again.
first start:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', user: '472', version: '1', setting: '1', owner: the user, access: writable}
  migration: {program: runs once, copies at once: '1', user: '0', version: '1', setting: '1', start: after it}
  web: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', start: after it}
  store: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: root, access: writable}
  layer: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: '472', access: writable}
  unnamed: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: root, access: writable}
  image-volume: {program: starts, copies at once: '1', user: '472', version: '1', setting: '1', owner: the user, access: writable}
  below-named: {program: starts, copies at once: '1', user: '472', version: '1', setting: '1', owner: the user, access: writable}
  written-modules: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: root, access: writable}
  cache: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: root, access: writable}
  folder: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: root, access: writable}
  folder-of-user: {program: starts, copies at once: '1', user: '472', version: '1', setting: '1', owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1', owner: '472', access: writable}
  on-failure: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1'}
  no-policy: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1'}
  no-restart: {program: starts, copies at once: '1', user: '0', version: '1', setting: '1'}
no change:
  command: {result: succeeds}
  named: {program: keeps running}
  migration: {program: runs once, copies at once: '1', user: '0', version: '1', setting: '1', host name: kept}
  web: {program: keeps running}
  store: {program: keeps running}
  layer: {program: keeps running}
  unnamed: {program: keeps running}
  image-volume: {program: keeps running}
  below-named: {program: keeps running}
  written-modules: {program: keeps running}
  cache: {program: keeps running}
  folder: {program: keeps running}
  folder-of-user: {program: keeps running}
  socket: {program: keeps running}
  on-failure: {program: keeps running}
  no-policy: {program: keeps running}
  no-restart: {program: keeps running}
other service:
  command: {result: succeeds}
  named: {program: keeps running}
  migration: {program: runs once, copies at once: '1', user: '0', version: '1', setting: '1', host name: kept}
  web: {program: keeps running}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '1', host name: new, owner: root, access: writable, written files: gone}
  layer: {program: keeps running}
  unnamed: {program: keeps running}
  image-volume: {program: keeps running}
  below-named: {program: keeps running}
  written-modules: {program: keeps running}
  cache: {program: keeps running}
  folder: {program: keeps running}
  folder-of-user: {program: keeps running}
  socket: {program: keeps running}
  on-failure: {program: keeps running}
  no-policy: {program: keeps running}
  no-restart: {program: keeps running}
new variable:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '1', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  migration: {program: runs once, copies at once: '1', user: '0', version: '1', setting: '2', host name: new, start: after it}
  web: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, files from the image: kept, stop of the old version: before it, start: after it}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', stop signal: INT, user: '0', version: '1', setting: '2', host name: new, owner: '472', access: writable, written files: gone}
  unnamed: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '1', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '1', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '1', setting: '2', host name: new, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new, owner: '472', access: writable, written files: kept}
  on-failure: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new}
  no-policy: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new}
  no-restart: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '1', setting: '2', host name: new}
new image:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  migration: {program: runs once, copies at once: '1', user: '0', version: '2', setting: '2', host name: new, start: after it}
  web: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, files from the image: kept, stop of the old version: before it, start: after it}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', stop signal: INT, user: '0', version: '2', setting: '2', host name: new, owner: '472', access: writable, written files: gone}
  unnamed: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: new, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: new, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new, owner: '472', access: writable, written files: kept}
  on-failure: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new}
  no-policy: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new}
  no-restart: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: new}
restart:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  migration: {program: runs once, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}
  web: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', stop signal: INT, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  unnamed: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  on-failure: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept}
  no-policy: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept}
  no-restart: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept}
crash:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  migration: {program: does not run}
  web: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, files from the image: kept}
  store: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  unnamed: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', user: '472', version: '2', setting: '2', host name: kept, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  on-failure: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}
  no-policy: {program: does not run}
  no-restart: {program: does not run}
engine restart:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  migration: {program: does not run}
  web: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', stop signal: INT, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  unnamed: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  on-failure: {program: does not run}
  no-policy: {program: does not run}
  no-restart: {program: does not run}
reboot:
  command: {result: succeeds}
  named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  migration: {program: does not run}
  web: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept}
  store: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: gone}
  layer: {program: starts, copies at once: '1', stop signal: INT, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  unnamed: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  image-volume: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  below-named: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: the user, access: writable, written files: kept}
  written-modules: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, files from the image: kept, owner: root, access: writable, written files: kept}
  cache: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: root, access: writable, written files: kept}
  folder-of-user: {program: starts, copies at once: '1', stop signal: TERM, user: '472', version: '2', setting: '2', host name: kept, owner: root, access: read-only}
  socket: {program: starts, copies at once: '1', stop signal: TERM, user: '0', version: '2', setting: '2', host name: kept, owner: '472', access: writable, written files: kept}
  on-failure: {program: does not run}
  no-policy: {program: does not run}
  no-restart: {program: does not run}
repair:
  command: {result: succeeds}
  named: {program: keeps running}
  migration: {program: runs once, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}
  web: {program: keeps running}
  store: {program: keeps running}
  layer: {program: keeps running}
  unnamed: {program: keeps running}
  image-volume: {program: keeps running}
  below-named: {program: keeps running}
  written-modules: {program: keeps running}
  cache: {program: keeps running}
  folder: {program: keeps running}
  folder-of-user: {program: keeps running}
  socket: {program: keeps running}
  on-failure: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}
  no-policy: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}
  no-restart: {program: starts, copies at once: '1', user: '0', version: '2', setting: '2', host name: kept}

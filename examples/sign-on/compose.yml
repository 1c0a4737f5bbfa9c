# An application that only the people in users.txt can open, after they have signed in at an OpenID provider.
services:
  proxy:
    image: ${PROXY_IMAGE:-quay.io/oauth2-proxy/oauth2-proxy:v7.15.3}
    command:
      - --http-address=0.0.0.0:4180
      - --upstream=http://app:8000
      - --provider=oidc
      - --oidc-issuer-url=${ISSUER:?}
      - --client-id=${CLIENT_ID:?}
      - --client-secret-file=/run/secrets/client-secret
      - --redirect-url=https://${DOMAIN:?}/oauth2/callback
      - --code-challenge-method=S256
      - --insecure-oidc-skip-nonce=false
      - --skip-provider-button
      - --authenticated-emails-file=/users.txt
      - --cookie-secret-file=/run/secrets/cookie-secret
      - --cookie-samesite=lax
      - --cookie-expire=12h
    configs: [{source: users, target: /users.txt}]
    secrets: [client-secret, cookie-secret]
    x-routes: [{host: "${DOMAIN:?}", port: 4180, check: /ping}]
    deploy: {replicas: 2}
  app:
    build: app
    init: true
    expose: [8000] # `ports` or a route would lead around the proxy
    deploy: {replicas: 2}
configs:
  users: {file: ./users.txt}
secrets:
  client-secret: {external: true, name: wiki_client-secret}
  cookie-secret: {external: true, name: wiki_cookie-secret}

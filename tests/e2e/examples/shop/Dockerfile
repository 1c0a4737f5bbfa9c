# The application of the guides. The test adds busybox for its web server.
FROM postgres:17
WORKDIR /app
COPY . .
ENTRYPOINT []
CMD ["./serve"]

const http = require("http");

// The pool drops an idle connection before uvicorn does, which is after 5 s.
const agent = new http.Agent({ keepAlive: true, timeout: 2000 });

const server = http.createServer((request, response) => {
  const call = http.request(process.env.API_URL + request.url, { agent, method: request.method }, (result) => {
    result.on("error", () => response.destroy());
    result.pipe(response.writeHead(result.statusCode));
  });
  call.on("error", (error) => {
    console.error(error.message);
    if (!response.headersSent) response.writeHead(502).end();
  });
  call.end();
});
server.listen(3000);
process.on("SIGTERM", () => server.close(() => process.exit()));

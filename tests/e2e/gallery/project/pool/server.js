const http = require("http");

// The pool drops an idle connection before uvicorn does, which is after 5 s.
const agent = new http.Agent({ keepAlive: true, timeout: 2000 });
const CLOSING_MS = 1000;

function forward(request, response) {
  const began = Date.now();
  const call = http.request(process.env.API_URL + request.url, { agent, method: request.method }, (result) => {
    result.on("error", () => response.destroy());
    result.pipe(response.writeHead(result.statusCode));
  });
  call.on("error", (error) => {
    console.error(error.message);
    if (response.headersSent) return;
    // After SIGTERM, uvicorn closes each connection without notice. A request that is cut later is not repeated.
    const metClosingConnection = call.reusedSocket && Date.now() - began < CLOSING_MS;
    if (metClosingConnection) forward(request, response);
    else response.writeHead(502).end();
  });
  call.end();
}

const server = http.createServer(forward);
server.listen(3000);
process.on("SIGTERM", () => server.close(() => process.exit()));

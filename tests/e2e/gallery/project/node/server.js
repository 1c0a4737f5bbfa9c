const { once } = require("events");
const fs = require("fs");
const http = require("http");
const net = require("net");
const { setTimeout: sleep } = require("timers/promises");

const version = fs.readFileSync("version", "utf8");
const [script] = fs.readdirSync("assets");

const pages = {
  "/": () => `${version} <script src="/assets/${script}"></script>`,
  [`/assets/${script}`]: () => fs.readFileSync(`assets/${script}`),
  "/orders": async () => {
    if (process.env.CACHE_HOST) {
      const cache = net.connect(6379, process.env.CACHE_HOST);
      cache.end("INCR orders\r\n");
      await once(cache, "data");
    }
    return version;
  },
  "/report": (query) => sleep(1000 * query.get("seconds"), version),
};

const server = http.createServer(async (request, response) => {
  const url = new URL(request.url, "http://localhost");
  if (!pages[url.pathname]) return response.writeHead(404).end();
  try {
    response.end(await pages[url.pathname](url.searchParams));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
server.listen(3000);

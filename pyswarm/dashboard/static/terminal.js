// A shell in a task's container. terminal.py describes the messages.

import { openSocket, post } from "./live.js";

const CHUNK = 2048;
const SCROLLBAR = 16;
const $ = (id) => document.getElementById(id);

/** Unpack xterm.js, which the cluster stores, and return an open terminal. */
async function openTerminal() {
  const response = await fetch("/login/terminal");
  if (!response.ok) throw new Error("The cluster has no terminal. Use `pyswarm exec`.");
  const { script, style } = await new Response(response.body.pipeThrough(new DecompressionStream("gzip"))).json();
  document.head.append(Object.assign(document.createElement("style"), { textContent: style }));
  const { Terminal } = await import(URL.createObjectURL(new Blob([script], { type: "text/javascript" })));
  const terminal = new Terminal({ fontFamily: 'ui-monospace, "DejaVu Sans Mono", monospace', fontSize: 14, scrollback: 5000 });
  terminal.open($("screen"));
  return terminal;
}

/** Give the terminal as many rows and columns as the window has room for. */
function fit(terminal) {
  const used = $("screen").querySelector(".xterm-screen").getBoundingClientRect();
  if (!used.width || !used.height) return;
  const count = (room, length, now) => Math.max(2, Math.floor((room * now) / length));
  const { clientWidth, clientHeight } = $("screen");
  terminal.resize(count(clientWidth - SCROLLBAR, used.width, terminal.cols), count(clientHeight, used.height, terminal.rows));
}

async function begin() {
  const terminal = await openTerminal();
  const size = () => [terminal.rows, terminal.cols];
  fit(terminal);
  new ResizeObserver(() => fit(terminal)).observe($("screen"));
  const { id, task } = await post("/exec", { target: decodeURIComponent(location.pathname.split("/")[2]), size: size() });
  document.title = $("task").textContent = task;
  const socket = openSocket("/exec/stream", () => ({ id, size: size() }));
  const send = (data) => socket.readyState === WebSocket.OPEN && socket.send(data);
  const type = (bytes) => {
    for (let start = 0; start < bytes.length; start += CHUNK) send(bytes.subarray(start, start + CHUNK));
  };
  let end = "The shell has ended. Reload the page for a new one.";
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", () => ($("state").textContent = ""));
  socket.onmessage = ({ data }) => {
    if (typeof data === "string") end = JSON.parse(data).error ?? end;
    else terminal.write(new Uint8Array(data));
  };
  socket.onclose = () => ($("state").textContent = end);
  terminal.onData((text) => type(new TextEncoder().encode(text)));
  terminal.onBinary((text) => type(Uint8Array.from(text, (letter) => letter.charCodeAt(0))));
  terminal.onResize(() => send(JSON.stringify({ size: size() })));
  terminal.focus();
}

await begin().catch(({ message }) => ($("state").textContent = message));

// The connection to the dashboard: the session's key, the views, and requests for changes.

const RETRY = 1000;
const MOST = 10000;
/** Whether the gateway serves this page. `pyswarm dashboard` has no TLS. */
export const IS_HOSTED = location.protocol === "https:";

/** Exchange the one-time token in the address for the key of a session. */
export async function openSession() {
  const token = location.hash.slice(1);
  if (!token) return;
  history.replaceState(null, "", location.pathname + location.search);
  const answer = await post("/session", { token }).catch(() => null);
  if (answer?.key) localStorage.setItem("key", answer.key);
}

/** Send `body` and return the answer. An error has the server's message and status. */
export async function post(path, body, key = localStorage.getItem("key")) {
  const headers = { "Content-Type": "application/json", ...(key && { Authorization: `Bearer ${key}` }) };
  const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(body) });
  const answer = await response.json();
  if (!response.ok) throw Object.assign(new Error(answer.message), { status: response.status });
  return answer;
}

/** Return a WebSocket. Its first message has the session's key, and what `first` returns. */
export function openSocket(path, first) {
  const socket = new WebSocket(`${IS_HOSTED ? "wss" : "ws"}://${location.host}${path}`);
  socket.onopen = () => socket.send(JSON.stringify({ key: localStorage.getItem("key"), ...first() }));
  return socket;
}

/**
 * Receive the views of the page that the user looks at. A hidden tab has no connection.
 *
 * `receive` is called with each message, and `lose` when the connection is lost.
 */
export class Live {
  constructor(receive, lose) {
    this.receive = receive;
    this.lose = lose;
    this.wait = RETRY;
    /** Unset while there is no key, or after a refusal: the gateway counts each try as a failed login. */
    this.hasKey = false;
    document.addEventListener("visibilitychange", () => (document.hidden ? this.close() : this.connect()));
  }

  connect() {
    if (this.socket || document.hidden || !this.hasKey) return;
    clearTimeout(this.timer);
    const socket = openSocket("/live", () => ({ page: this.page() }));
    this.socket = socket;
    socket.onmessage = (event) => {
      const message = JSON.parse(event.data);
      if (message.view) this.wait = RETRY;
      this.receive(message);
    };
    socket.onclose = () => {
      if (this.socket !== socket) return;
      this.socket = null;
      this.lose();
      this.timer = setTimeout(() => this.connect(), this.wait);
      this.wait = Math.min(2 * this.wait, MOST);
    };
  }

  close() {
    clearTimeout(this.timer);
    const socket = this.socket;
    this.socket = null;
    socket?.close();
  }

  /** Ask for the page in the address bar. */
  turn() {
    if (this.socket?.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify({ page: this.page() }));
    else this.connect();
  }

  page() {
    return location.pathname + location.search;
  }
}

// Logins to the gateway's dashboard: with an invitation, or through the OIDC provider. The token is the session's key.

import { command } from "./copy.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { post } from "./live.js";

/** In milliseconds. A token that ends with another one expires at about the same time. */
const SAME_END = 60000;

const button = (text, onclick, type = "button") => h("button", { type, onclick }, text);
const errorLine = (text) => h("p", { class: "tone bad", role: "alert" }, text);
const random = () => base64url(crypto.getRandomValues(new Uint8Array(32)));
const base64url = (bytes) => btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

/** Log in if the address has an invitation or the provider's response, and remove that from the address. */
export async function logIn() {
  const { hash, pathname, search } = location;
  if (pathname === "/callback") return keep(await returnFromProvider(new URLSearchParams(search)));
  history.replaceState(null, "", pathname + search);
  const invitation = hash.match(/[#,](psi_[\w-]+)/)?.[1];
  if (invitation) await keep(await post("/login/invitation", { Invitation: invitation, Device: "browser" }, null));
}

/** Store the token of a new login. The present token may be its user's only one, so a link does not simply replace it. */
async function keep(login) {
  const present = await presentLogin();
  if (present && shouldKeep(present, login)) await post("/logout", {}, login.Token);
  else localStorage.setItem("key", login.Token);
}

/** Return the login of the stored token, or null. */
async function presentLogin() {
  if (!localStorage.getItem("key")) return null;
  return post("/me", {}).catch(() => null);
}

/** Return whether the present login stays. Of one user's logins, the longer one stays. For another user, ask. */
function shouldKeep(present, offered) {
  if (present.User === offered.User) return Date.parse(offered.ExpiresAt) < Date.parse(present.ExpiresAt) + SAME_END;
  return !confirm(`This browser is logged in as ${present.User}. Forget that login, and continue as ${offered.User}?`);
}

async function goToProvider({ AuthorizationEndpoint, ClientID, RedirectURI }) {
  const state = random();
  const nonce = random();
  const verifier = random();
  sessionStorage.setItem("oidc", JSON.stringify({ state, nonce, verifier, page: location.href }));
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  const client = { response_type: "code", client_id: ClientID, redirect_uri: RedirectURI, scope: "openid email" };
  const proof = { state, nonce, code_challenge: base64url(new Uint8Array(digest)), code_challenge_method: "S256" };
  const address = new URL(AuthorizationEndpoint);
  for (const [name, value] of Object.entries({ ...client, ...proof })) address.searchParams.set(name, value);
  location.assign(address);
}

function returnFromProvider(query) {
  const begun = JSON.parse(sessionStorage.getItem("oidc"));
  sessionStorage.removeItem("oidc");
  history.replaceState(null, "", begun?.page ?? "/");
  if (!begun || query.get("state") !== begun.state) throw new Error("This login was not begun in this tab. Try again.");
  if (!query.has("code")) {
    const reason = [query.get("error"), query.get("error_description")].filter(Boolean).join(": ");
    throw new Error(`The provider has refused the login: ${reason}`);
  }
  return post("/login/oidc", { Code: query.get("code"), Verifier: begun.verifier, Nonce: begun.nonce }, null);
}

/** Return the content of the login page. `error` says why the last login has failed. */
export async function loginPage(error) {
  const response = await fetch("/login/oidc").catch(() => null);
  const provider = await response?.json().catch(() => null);
  const hasProvider = response?.ok && provider !== null;
  const hasFailed = !hasProvider && response?.status !== 404; // 404 means that there is no provider
  const reason = error || (hasFailed && (provider?.message ?? "The gateway has not responded."));
  return [
    h("h1", {}, "Log in to pyswarm"),
    reason ? errorLine(reason) : null,
    hasProvider && h("p", {}, providerButton(provider)),
    hasFailed && h("p", {}, button("Try again", () => location.reload())),
    h("p", {}, "If your terminal is logged in, open the link that this command prints: ", command("pyswarm dashboard")),
    h("p", {}, "Otherwise, ask an admin for an invitation, and open it in this browser. A link works once."),
  ];
}

function providerButton(provider) {
  const { host } = new URL(provider.AuthorizationEndpoint);
  return button(`Log in with ${host}`, () => goToProvider(provider), "submit");
}

/** Draw a button with the user's name, which offers the actions for this login. `leave` is called after a logout. */
export function account(user, leave) {
  return h("button", { type: "button", title: `Logged in as ${user}`, onclick: () => showAccount(user, leave) }, user);
}

function showAccount(user, leave) {
  const dialog = openDialog(`Logged in as ${user}`);
  const choice = (text, next) =>
    button(text, () => {
      dialog.close();
      next();
    });
  const choices = [choice("Log in on a terminal", invite), choice("Log out", () => logOut(leave))];
  dialog.show(h("div", { class: "buttons" }, choices, button("Close", dialog.close)));
}

async function invite() {
  const dialog = openDialog("Log in on a terminal");
  const content = await post("/invitation", {}).then(
    ({ Link }) => [
      h("p", {}, "Run ", h("code", {}, "pyswarm login"), ", and paste this link. It works once. The terminal's login ends with this one."),
      command(Link),
    ],
    ({ message }) => errorLine(message),
  );
  dialog.show(content, h("div", { class: "buttons" }, button("Close", dialog.close)));
}

function logOut(leave) {
  const dialog = openDialog("Log out");
  const end = async () => {
    try {
      await post("/logout", {});
    } catch (error) {
      const hasEndedAlready = error.status === 401;
      if (!hasEndedAlready) return show(error.message);
    }
    localStorage.removeItem("key");
    dialog.close();
    leave();
  };
  const show = (error) =>
    dialog.show(
      h("p", {}, "This also logs out the terminals that you logged in from this browser. You may need a new invitation to return."),
      error && errorLine(error),
      h("div", { class: "buttons" }, button("Cancel", dialog.close), button("Log out", end, "submit")),
    );
  show();
}

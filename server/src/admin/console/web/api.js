// Requests JSON from the node that served the page.

const TIMEOUT_MS = 10000;

/** Returns the response of `GET /api/path`. Throws an error with the node's message on failure. */
export async function get(path, parameters = {}) {
  // The base has no credentials, because `fetch` refuses a URL with them.
  const url = new URL(`api/${path}`, location.origin + location.pathname);
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined) url.searchParams.set(name, value);
  }
  const response = await fetch(url, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error((await response.text()).trim() || response.statusText);
  return response.json();
}

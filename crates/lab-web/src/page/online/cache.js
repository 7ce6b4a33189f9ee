// How responses are cached for use offline. Pages and the service worker both use it.

/**
 * Some hosts redirect `/x.html` to `/x`, and `/index.html` to `/`, so both addresses of a page have the same key.
 * @param {string} address
 * @returns {string}
 */
export function cacheKey(address) {
  return address.split(/[?#]/)[0].replace(/\.html$/, "").replace(/\/index$/, "/");
}

/**
 * Caches a response, unless it's an error or there is no room for it.
 * @param {Cache} cache
 * @param {string} address
 * @param {Response} response
 */
export async function cacheResponse(cache, address, response) {
  if (response.ok) {
    // Browsers refuse to open a page from a response that is marked as redirected.
    const unmarked = response.redirected ? new Response(response.body, response) : response;
    await cache.put(cacheKey(address), unmarked).catch(() => {});
  }
}

// The way to `swarmlab serve`. In a book on the web machine.js takes this file's place, which has the lab in the page itself.

const address = new URL("socket", import.meta.url);
address.protocol = address.protocol === "https:" ? "wss:" : "ws:";

// Pages look at the lab at once; a lab that is switched off goes on later where it was.
export const isThere = true;

// A connection, with what a WebSocket has.
export function reach() {
  const socket = new WebSocket(address);
  socket.binaryType = "arraybuffer";
  return socket;
}

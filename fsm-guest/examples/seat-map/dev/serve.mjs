// Serves the page with Vite, and prints the mails of the outbox instead of sending them. Usage: node serve.mjs PORT

import { createServer } from "vite";

const port = Number(process.argv[2]);
const vite = await createServer({ server: { host: "127.0.0.1", port, strictPort: true }, clearScreen: false });
await vite.listen();
const { connect } = await vite.ssrLoadModule("/src/client.ts");
console.log(`open http://127.0.0.1:${port}`);

const service = connect({ endpoints: process.env.RKV_ENDPOINTS.split(","), token: process.env.RKV_TOKEN });
await service.outbox.mail.consume(({ to, seat }) => {
  console.log(`mail to ${JSON.stringify(to)}: your ticket for seat ${seat}`);
  return null;
});

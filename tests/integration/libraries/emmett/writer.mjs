// Usage: node writer.mjs URL N...  Appends an event and a command for each N.
import { getPostgreSQLEventStore } from '@event-driven-io/emmett-postgresql';

const [url, ...numbers] = process.argv.slice(2);
const store = getPostgreSQLEventStore(url);
for (const n of numbers.map(Number)) {
  await store.appendToStream('order-1', [
    { type: 'OrderPlaced', data: { n }, metadata: { user: 'ada' } },
    { kind: 'Command', type: 'ShipOrder', data: { n } },
  ]);
}
await store.close();

// Watches the keys a, b, c and d as alice with Node's etcd3, and prints what each watcher reports.
// First it prints whether a new watcher of a forbidden key, with a start revision, was created.
const { Etcd3 } = require('etcd3');

const options = { hosts: process.argv[2], auth: { username: 'alice', password: 'alice-secret' } };

async function main() {
  const client = new Etcd3(options);
  console.log(await client.watch().key('forbidden').startRevision('1').create()
    .then(() => 'created', () => 'refused'));
  for (const key of ['a', 'b', 'c', 'd']) {
    const watcher = await client.watch().key(key).create();
    watcher.on('put', kv => console.log(`${key} ${kv.value}`));
    watcher.on('error', () => console.log(`${key} error`));
  }
  console.log('watching');
}

main();

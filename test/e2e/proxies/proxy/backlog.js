// Watches k/ from the first revision with Node's etcd3, which resumes after the revision in the last
// header that it has seen. After one response, it reads nothing until it gets a byte of input.
// At the key k/end, it prints how many events came before that.
const fs = require('fs');
const { Etcd3 } = require('etcd3');

const watcher = new Etcd3({ hosts: process.argv[2] }).watch().prefix('k/').startRevision('1').watcher();
let count = 0;

watcher.once('data', () => {
  fs.writeSync(1, 'paused\n');
  fs.readSync(0, Buffer.alloc(1));
});
watcher.on('put', kv => {
  if (kv.key.toString() === 'k/end') {
    fs.writeSync(1, `${count}\n`);
    process.exit(0);
  }
  count++;
});

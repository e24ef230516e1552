// An application on Node's etcd3, whose certificate names its user. followers.py describes its output.
// With a password, the library can hang for good once a member has restarted, as with upstream.
// Usage: on_etcd3.js HOST...
const { Etcd3 } = require('etcd3');
const { once } = require('events');
const { readFileSync } = require('fs');
const { setTimeout: pause } = require('timers/promises');

const TTL_S = 15, TIMEOUT_MS = 3000;
const client = new Etcd3({
    hosts: process.argv.slice(2).map(host => `https://${host}:2379`),
    credentials: {
        rootCertificate: readFileSync('ca.crt'),
        certChain: readFileSync('app.crt'),
        privateKey: readFileSync('app.key'),
    },
    defaultCallOptions: call => (call.isStream ? {} : { deadline: Date.now() + TIMEOUT_MS }),
});
const say = line => console.log(line.replaceAll('\n', ' '));
let round = 0;

async function write() {
    const key = `/app/etcd3/${++round}`;
    await client.put(key).value('v');
    say(`wrote ${key}`);
    if (round % 2 === 0) await client.delete().key(key);
}

// The library resumes the watch by itself, until a member cancels it.
async function follow() {
    const { header, kvs } = await client.getAll().prefix('/app/').exec();
    say(['list', header.revision, ...kvs.map(kv => `${kv.key}=${kv.mod_revision}`)].join(' '));
    const watcher = client.watch().prefix('/app/').startRevision(Number(header.revision) + 1).watcher();
    for (const kind of ['put', 'delete']) watcher.on(kind, kv => say(`${kind} ${kv.mod_revision} ${kv.key}`));
    watcher.on('disconnected', error => say(`error in the watch: ${error}`));
    await once(watcher, 'end');
}

async function hold() {
    const lease = client.lease(TTL_S);
    const lost = once(lease, 'lost');
    try {
        const id = await lease.grant();
        await lease.put('/app/etcd3/lease').value('v');
        lease.on('keepaliveSucceeded', () => say(`renewed ${id}`));
        lease.on('keepaliveFailed', error => say(`error in a renewal: ${error}`));
        say(`lost ${id} ${await lost}`);
    } finally {
        lease.release();
    }
}

for (const step of [write, follow, hold]) {
    (async () => {
        for (;;) {
            await step().catch(error => say(`error ${error}`));
            await pause(1000);
        }
    })();
}

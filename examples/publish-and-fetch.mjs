// Two peers in one process: one publishes a text, and the other fetches it by its CID.
//
//   node examples/publish-and-fetch.mjs
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startPeer } from 'dps-node'

const folder = await mkdtemp(join(tmpdir(), 'dps-example-'))
// Without these settings, peers also talk to other machines.
const settings = { 'network.listen': ['/ip4/127.0.0.1/tcp/0'], 'network.mdns': false }
const alice = await startPeer({ dataDir: join(folder, 'alice'), settings })
const bob = await startPeer({ dataDir: join(folder, 'bob'), settings })

try {
  const { cid } = await alice.publish({ text: 'Hello from Alice' })
  console.log(`Alice has published ${cid}`)

  await bob.node.swarmConnect({ addr: alice.addrs()[0] })
  const bytes = await bob.read(cid)
  console.log(`Bob has fetched: ${bytes.toString()}`)
} finally {
  await Promise.all([alice.close(), bob.close()])
  await rm(folder, { recursive: true })
}

// Stores files in a running node, and follows the changes. It leaves a new folder there.
//
//   node examples/store-and-follow.mjs
//
// For a node on another machine, set DPS_NODE, DPS_TOKEN and DPS_CA.
import { connect } from 'dps-node'

const client = await connect()
try {
  // From here on, no change is missed.
  const changes = await client.changes()

  const folder = `/example-${Date.now()}`
  await client.namespace.mkdir({ path: folder })
  await client.put({ path: new URL(import.meta.url) }, `${folder}/`, {
    onProgress: ({ doneBytes, totalBytes }) => console.log(`${doneBytes} of ${totalBytes} bytes`),
  })
  await client.put({ text: 'Buy milk' }, `${folder}/draft.txt`)
  await client.namespace.move({ from: `${folder}/draft.txt`, to: `${folder}/list.txt` })

  for await (const change of changes) {
    if (change.kind === 'reset') throw new Error('changes are missing')
    console.log(change.kind, change.path)
    if (change.path === `${folder}/list.txt`) break
  }
  console.log((await client.read(`${folder}/list.txt`)).toString())
} finally {
  await client.close()
}

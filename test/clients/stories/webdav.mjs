/** npm's webdav. Arguments: the node's address, the user, the password, and a new folder. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createClient } from 'webdav'

const [url, username, password, folder] = process.argv.slice(2)
const { version } = JSON.parse(
  readFileSync(new URL('node_modules/webdav/package.json', import.meta.url)),
)
process.stdout.write(`webdav ${version}\n`)

for (const root of ['/remote.php/webdav', `/remote.php/dav/files/${username}`]) {
  const client = createClient(url + root, { username, password })
  const file = `${folder}/deep/größe #1.txt`
  await client.createDirectory(`${folder}/deep`, { recursive: true })
  await client.putFileContents(file, 'one')
  const { token } = await client.lock(file)
  await assert.rejects(client.putFileContents(file, 'two'), { status: 423 })
  await client.unlock(file, token)
  await client.putFileContents(file, 'two')
  await client.copyFile(file, `${folder}/copy`)
  const listed = await client.getDirectoryContents(folder, { deep: true })
  assert.deepEqual(listed.map(({ filename }) => filename).sort(), [
    `${folder}/copy`,
    `${folder}/deep`,
    file,
  ])
  assert.equal(await client.getFileContents(`${folder}/copy`, { format: 'text' }), 'two')
  assert.ok((await client.getQuota()).available > 0)
  await client.deleteFile(folder)
  assert.equal(await client.exists(folder), false)
}

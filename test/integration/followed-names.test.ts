// @module-tag full
/** The commands that publish, follow, list and end a name. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { publish } from '../support/commands.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

function untilListed(node: TestNode, pattern: RegExp) {
  return eventually(`${pattern}`, async () => {
    expect((await node.ok(['pin', 'ls'])).stdout).toMatch(pattern)
    return true
  })
}

test('followed names: publish --as, pin add, pin ls and pin rm', async () => {
  const [publisher, follower] = await Promise.all([spawnNode(), spawnNode()])
  const site = join(tempDir(), 'site')
  mkdirSync(site)
  const update = (text: string, ...flags: string[]) => {
    writeFileSync(join(site, 'index.html'), text)
    return publisher.ok(['publish', '-r', site, '--as', 'blog', ...flags])
  }
  const first = await update('one', '--ttl', '7d')
  const ticket = /^ticket (\S+)$/m.exec(first.stdout)![1]!
  expect((await update('one')).stderr).toMatch(/blog is unchanged, at version 1; it ends at/)
  expect((await follower.ok(['pin', 'add', ticket])).stderr).toMatch(/of up to 1.0 GiB/)
  await follower.ok(['pin', 'add', ticket, '--max-size', '1KiB'])

  const second = await update('x'.repeat(2_000), '--ttl', 'forever')
  expect(second.stderr).toMatch(/^blog is now at version 2$/m)
  expect(second.stdout).toContain(ticket)
  await untilListed(publisher, /^z\w+ site as blog {2}\(published, version 2\)\n$/)
  await untilListed(follower, /following, version 1, limit 1.0 KiB, can't take version 2: it needs/)
  await follower.ok(['pin', 'add', ticket, '--max-size', '1MB'])
  expect((await follower.ok(['pin', 'ls', ticket])).stdout).toMatch(/following, version 2/)

  expect((await publisher.ok(['pin', 'rm', 'blog'])).stdout).toBe('ended blog\n')
  expect((await publisher.ok(['pin', 'ls'])).stdout).toBe('')
  await untilListed(follower, /ended by its publisher/)
  await follower.stop()
  expect((await follower.ok(['pin', 'rm', ticket])).stdout).toBe('stopped following blog\n')
  expect((await follower.ok(['pin', 'ls'])).stdout).toBe('')
  expect((await follower.run(['pin', 'add', ticket])).stderr).toMatch(/no node is running/)
})

test('followed names: several files share one name, and impossible options are refused', async () => {
  const node = await spawnNode()
  const files = ['a', 'b'].map((name) => join(tempDir(), name))
  for (const file of files) writeFileSync(file, file)
  const { cid } = await publish(node, [...files, '--as', 'pair'])
  expect((await node.ok(['pin', 'ls'])).stdout).toBe(
    `${cid} a and 1 more as pair  (published, version 1)\n`,
  )
  const refusals = {
    '--as a/b': /not a valid label/,
    '--as x --no-pin': /can't be used with --no-pin/,
    '--as x --only-hash': /can't be used with --only-hash/,
    '--as x --policy 2-copies': /would keep every version/,
    '--as x --serve': /--as requires a node/,
  }
  for (const [flags, message] of Object.entries(refusals)) {
    const { code, stderr } = await node.run(['publish', files[0]!, ...flags.split(' ')])
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringMatching(message) })
  }
})

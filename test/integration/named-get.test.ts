// @module-tag full
/** Reading a name that follows updates, with and without a node. */
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { formatTicket, parseTicket } from '../../src/cli/api/ticket-codec.js'
import { hashesBelow, namedSite, newReader, sentBytes, writeFiles } from '../support/named-site.js'
import { jsonLines, spawnNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'

const KIB = 1024
const MIB = 1024 * KIB

test.for([
  ['a temporary peer', 'fixed'],
  ['a temporary peer', 'fastcdc'],
  ['a node that has not cached it', 'fixed'],
] as const)(
  'named get: %s updates a download with only the changed chunks (%s)',
  async ([through, chunker]) => {
    const publisher = await spawnNode()
    const site = namedSite(publisher)
    const large = randomBytes(8 * MIB)
    const notes = Array.from({ length: 40 }, (_, i) => [`notes/${i}`, randomBytes(30 * KIB)])
    const [a, b] = [randomBytes(2 * MIB), randomBytes(2 * MIB)]
    site.write({ large, a, b, video: randomBytes(3 * MIB), ...Object.fromEntries(notes) })
    site.write({ 'was-file': 'old', 'was-folder/old': 'old', edited: 'published' })
    const ticket = await site.publish('--chunker', chunker)
    const reader = newReader()
    const first = await reader.run('get', ticket)
    expect(first).toMatchObject({ code: 0, stderr: '' })
    expect(first.stdout).toMatch(/^saved site .*\nversion 1 of blog, published .* ago \(\d{4}-/)
    writeFiles(reader.site, { mine: 'mine', 'was-folder/mine': 'mine too', edited: 'my edit' })

    const at = 3 * MIB + 5
    const changed = [large.subarray(0, at), Buffer.from('new'), large.subarray(at + 3)]
    if (chunker === 'fastcdc') changed.unshift(Buffer.from('inserted'))
    renameSync(join(site.path, 'video'), join(site.path, 'film'))
    renameSync(join(site.path, 'notes'), join(site.path, 'archive'))
    for (const name of ['was-file', 'was-folder'])
      rmSync(join(site.path, name), { recursive: true })
    site.write({
      large: Buffer.concat(changed),
      a: b,
      b: a,
      'was-file/new': '1',
      'was-folder': '2',
    })
    await site.publish('--chunker', chunker)

    const node = through === 'a temporary peer' ? undefined : await spawnNode()
    const sentBefore = await sentBytes(publisher)
    expect(sentBefore).toBeGreaterThan(16 * MIB)
    const update = await newReader(node).run('get', ticket, '-o', reader.cwd, '--force', '--json')
    expect(update.code, update.stderr).toBe(0)
    const updateBytes = (await sentBytes(publisher)) - sentBefore
    expect(updateBytes).toBeLessThan(chunker === 'fixed' ? 400 * KIB : 3 * MIB)
    expect(hashesBelow(reader.site)).toMatchObject(hashesBelow(site.path))
    const summary = jsonLines<{ renamed: { from: string; to: string }[] }>(update.stdout).at(-1)!
    expect(summary).toMatchObject({
      name: { label: 'blog', version: 2, isPublisherReached: true },
      extra: ['mine', 'notes/', 'video'],
    })
    const kept = Object.fromEntries(summary.renamed.map(({ from, to }) => [from, to]))
    const textOf = (path: string) => readFileSync(join(reader.site, path), 'utf8')
    const mine = ['mine', kept['was-file']!, `${kept['was-folder']}/mine`]
    expect(mine.map(textOf)).toEqual(['mine', 'old', 'mine too'])
    expect(update.stderr).toContain(`what was there is kept as ${kept['was-file']}`)
  },
)

test('named get: other commands read the newest version or refuse, until the name ends', async () => {
  const [publisher, node] = await Promise.all([spawnNode(), spawnNode()])
  const site = namedSite(publisher)
  site.write({ 'posts/one': 'old' })
  const ticket = await site.publish()
  site.write({ 'posts/one': 'new' })
  await site.publish()
  const [alone, withNode, own] = [newReader(), newReader(node), newReader(publisher)]
  for (const reader of [alone, withNode, own]) {
    const cat = await reader.run('cat', `${ticket}/posts/one`)
    expect(cat).toMatchObject({ code: 0, stdout: 'new' })
    expect(cat.stderr).toMatch(/^note: this is version 2 of blog, published [^\n]*\n$/)
  }
  expect((await alone.run('get', `${ticket}/posts/one`, '-o', '-')).stdout).toBe('new')
  expect((await withNode.run('get', `${ticket}/posts`)).stdout).toContain('saved posts')
  // `-o` updates the folder that it has created, but never spills into another one.
  expect((await alone.run('get', ticket, '-o', 'copy')).code).toBe(0)
  writeFiles(alone.cwd, { 'copy/posts/one': 'edited', 'other/mine': 'mine' })
  expect((await alone.run('get', ticket, '-o', 'copy', '--force')).code).toBe(0)
  expect(hashesBelow(join(alone.cwd, 'copy'))).toEqual(hashesBelow(site.path))
  expect((await alone.run('get', ticket, '-o', 'other', '--force')).code).toBe(2)
  // So it does for a download that was saved under the ticket's name.
  expect((await alone.run('get', ticket, '-o', 'other')).code).toBe(0)
  writeFiles(alone.cwd, { 'other/site/posts/one': 'edited' })
  expect((await alone.run('get', ticket, '-o', 'other/site', '--force')).code).toBe(0)
  expect(hashesBelow(join(alone.cwd, 'other/site'))).toEqual(hashesBelow(site.path))
  expect((await withNode.run('ls', ticket)).stdout).toContain('posts/')
  for (const path of [ticket, `${ticket}/posts/one`]) {
    const outputOf = async (reader: typeof alone, ...args: string[]) => {
      const { code, stdout, stderr } = await reader.run(...args, path)
      expect(code, stderr).toBe(0)
      return stdout
    }
    expect(await outputOf(alone, 'ls', '-l')).toBe(await outputOf(withNode, 'ls', '-l'))
    const shape = await outputOf(alone, 'stat')
    expect(shape).toMatch(/^Size +3 B$/m)
    expect(await outputOf(withNode, 'stat')).toContain(shape)
  }
  expect((await withNode.run('stat', '--chunks', `${ticket}/posts/one`)).code).toBe(0)
  expect((await withNode.run('du', ticket)).stdout).toContain('3 B')
  expect((await withNode.run('put', ticket, '/blog')).code).toBe(0)
  expect((await withNode.run('cat', '/blog/posts/one')).stdout).toBe('new')
  const refused = await withNode.run('history', 'find', ticket)
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('follows the name')])
  const unknown = await alone.run('get', formatTicket({ ...parseTicket(ticket), label: 'other' }))
  expect(unknown.stderr).toContain('found no version of other: its publisher does not know it')

  await publisher.ok(['pin', 'rm', 'blog'])
  const expectEnd = async (reader: typeof alone, why: string, ended = ticket) => {
    const { code, stderr } = await reader.run('get', ended, '--force')
    expect([code, stderr]).toEqual([4, expect.stringContaining(`blog has ended: ${why}`)])
  }
  for (const reader of [alone, withNode, own]) await expectEnd(reader, 'its publisher removed it')
  const next = await site.publish('--ttl', '1s')
  await eventually('the end of the TTL', () =>
    expectEnd(alone, 'it expired at', next).then(() => true),
  )
  await expectEnd(alone, 'its publisher removed it')
})

/** Publishes a folder on a node that needs minutes to send it, and starts a download. */
async function slowDownload(reader: ReturnType<typeof newReader>) {
  const env = { DPS_EXCHANGE_UPLOAD_LIMIT: '256KiB', DPS_EXCHANGE_REPAIR_AFTER: '1s' }
  const publisher = await spawnNode({ env })
  const site = namedSite(publisher)
  site.write({ index: 'old', large: randomBytes(48 * MIB) })
  const ticket = await site.publish()
  const get = reader.spawn('get', ticket, '--force', '--timeout', '15s')
  await eventually('the download', async () => (await sentBytes(publisher)) > 256 * KIB)
  return { publisher, site, ticket, get }
}

test.for(['a temporary peer', 'a node'])(
  'named get: %s continues with the new version if the name moves while it is suspended',
  async (through) => {
    const node = through === 'a node' ? await spawnNode() : undefined
    const reader = newReader(node)
    const { publisher, site, get } = await slowDownload(reader)
    const pins = async () => jsonLines((await publisher.ok(['pin', 'ls', '--json'])).stdout)
    const old = (await pins())[0]!.cid
    const { pid } = node ?? get
    process.kill(pid, 'SIGSTOP')
    try {
      site.write({ index: 'new', large: 'small now' })
      await site.publish()
      await eventually('its end', async () => (await pins()).every(({ cid }) => cid !== old))
      await publisher.ok(['gc'])
    } finally {
      process.kill(pid, 'SIGCONT')
    }
    expect(await get.exited, get.stderr).toBe(0)
    expect(get.stderr).toContain('the name has moved; continuing with version 2')
    expect(hashesBelow(reader.site)).toEqual(hashesBelow(site.path))
    expect(readdirSync(reader.cwd)).toEqual(['site'])
  },
)

test('named get: running it again repairs an interrupted update', async () => {
  const reader = newReader()
  writeFiles(reader.site, { index: 'older', large: 'older' })
  const { site, ticket, get } = await slowDownload(reader)
  process.kill(get.pid, 'SIGKILL')
  await get.exited
  expect(readFileSync(join(reader.site, 'large'), 'utf8')).toBe('older')
  site.write({ index: 'new', large: 'small now' })
  await site.publish()
  expect((await reader.run('get', ticket, '--force')).code).toBe(0)
  expect(hashesBelow(reader.site)).toEqual(hashesBelow(site.path))
})

test('named get: a label on another member is a separate name, and its changes are audited', async () => {
  const [server, spare] = await Promise.all([spawnNode(), spawnNode()])
  const site = namedSite(server)
  site.write({ index: 'one' })
  const publish = async (node: typeof server) =>
    (await node.ok(['publish', '-r', site.path, '--as', 'blog'])).stderr
  const note = 'belongs to this machine, not to the cluster'
  expect(await publish(server)).not.toContain(note)
  const [token] = /dpsjoin1\S+/.exec((await server.ok(['cluster', 'invite'])).stdout)!
  await spare.ok(['cluster', 'join', token])
  expect(await publish(spare)).toContain(note)
  expect(await publish(spare)).not.toContain(note)

  await spare.ok(['pin', 'rm', 'blog'])
  expect((await server.ok(['pin', 'ls'])).stdout).toContain('as blog  (published')
  await eventually('the audit log', async () => {
    const { stdout } = await spare.ok(['audit'])
    return /publish .* blog +OK/.test(stdout) && /pin remove +blog +OK/.test(stdout)
  })
})

// @module-tag full
/** A cluster of real processes that lost all of its metadata, and is rebuilt from its history. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { inflateRawSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { levelDb } from '../../src/leveldb/index.js'
import { rangeOf } from '../../src/metadata/index.js'
import { keyIdOf } from '../../src/signed-history/index.js'
import { describeTree, MIB, writeRandomFile } from '../support/data.js'
import { jsonLines, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'
import { backUp, TestVault, VAULT } from '../support/vault-commands.js'

interface Block {
  height: number
  hash: string
}

const blocksOf = async (node: TestNode) =>
  jsonLines<Block>((await node.ok(['history', 'ls', '--json'])).stdout)

async function fileIdOf(cluster: TestCluster, node: TestNode, path: string): Promise<string> {
  return (await cluster.client(node).namespace.statPath({ path })).entry!.cid
}

async function put(
  cluster: TestCluster,
  node: TestNode,
  path: string,
  bytes: Buffer,
  policy = 'default',
): Promise<void> {
  await cluster.client(node).put(bytes, path, { policy })
}

async function read(cluster: TestCluster, node: TestNode, path: string): Promise<Buffer> {
  const { body } = await cluster.client(node).downloadPath(path)
  const pieces: Uint8Array[] = []
  for await (const piece of body) pieces.push(piece)
  return Buffer.concat(pieces)
}

function wipeMetadata(node: TestNode): void {
  for (const name of readdirSync(node.dataDir)) {
    if (name.startsWith('raft')) rmSync(join(node.dataDir, name), { recursive: true })
  }
}

/** The output of `history verify`, once the node has all retained states. */
async function verified(node: TestNode): Promise<string | false> {
  const { stdout } = await node.ok(['history', 'verify'])
  return !stdout.includes("doesn't have") && stdout
}

test('rebuild: all files are readable again after every node loses its metadata', async () => {
  const cluster = await TestCluster.start(3)
  const [a, b, c] = cluster.nodes as [TestNode, TestNode, TestNode]
  const files = new Map<string, Buffer>()
  for (let n = 0; n < 4; n++) files.set(`/folder/file-${n}`, randomBytes(1000 * n))
  files.set('/large', randomBytes(3_000_000))
  await a.ok(['mkdir', '/folder', '/empty'])
  for (const [path, bytes] of files) await put(cluster, a, path, bytes)
  // Only this node has it, and it is not the one that rebuilds the cluster.
  files.set('/only-c', Buffer.from('only here'))
  await put(cluster, c, '/only-c', files.get('/only-c')!, '1-copies')
  const ids = new Map<string, string>()
  for (const path of files.keys()) ids.set(path, await fileIdOf(cluster, b, path))
  await a.ok(['history', 'seal'])
  const file = join(tempDir(), 'history.jsonl')
  // Without a process of its own, it comes before b has stored the state.
  await b.ok(['history', 'export', file], { ownProcess: false })
  const before = await blocksOf(b)

  for (const node of cluster.nodes) await node.kill()
  for (const node of cluster.nodes) wipeMetadata(node)
  for (const node of cluster.nodes) await node.start()
  expect((await a.ok(['ls', '/'])).stdout).toBe('')

  const damaged = join(tempDir(), 'damaged.jsonl')
  writeFileSync(damaged, readFileSync(file, 'utf8').replace('folders 2', 'folders 3'))
  const refused = await a.run(['history', 'rebuild', '--from', damaged])
  expect([refused.code, refused.stderr]).toEqual([1, expect.stringContaining('block 1 is damaged')])
  expect((await a.ok(['ls', '/'])).stdout).toBe('')

  const rebuilt = await a.ok(['history', 'rebuild', '--from', file])
  expect(rebuilt.stdout).toMatch(/^rebuilt the cluster from block 1 .*: 6 files in 2 folders\n$/)
  const { token } = await cluster.client(a).cluster.invite({ uses: 2 })
  for (const node of [b, c]) await cluster.client(node).cluster.join({ token })
  await cluster.whole()
  for (const node of cluster.nodes) {
    for (const [path, bytes] of files) {
      const found = await eventually(`${path} on ${node.peerId}`, async () => {
        return read(cluster, node, path).catch(() => undefined)
      })
      expect(found.equals(bytes), path).toBe(true)
    }
  }
  for (const [path, id] of ids) expect(await fileIdOf(cluster, a, path)).toBe(id)

  // New blocks extend the existing chain.
  await b.ok(['history', 'seal'])
  const after = await blocksOf(b)
  expect(after.length).toBe(before.length + 1)
  expect(after.slice(1)).toEqual(before)
  expect(await eventually('b has all states', () => verified(b))).toMatch(
    new RegExp(
      `^checked ${after.length} blocks: all are intact\nthe cluster has all files in .*\n$`,
    ),
  )
  const { previous } = Object.fromEntries(
    JSON.parse((await b.ok(['history', 'show', String(after[0]!.height), '--json'])).stdout)
      .note.split('\n')
      .map((line: string) => line.split(' ')),
  )
  expect(previous).toBe(before[0]!.hash)
})

test('rebuild: erasure coded and modified files are readable again, even with one node missing', async () => {
  const cluster = await TestCluster.start(4)
  const first = cluster.nodes[0]!
  const original = join(tempDir(), 'original')
  // The first file has two extents, with slices on different nodes.
  for (const [i, size] of [70 * MIB, 3 * MIB, 0, ...Array(10).fill(300_000)].entries()) {
    await writeRandomFile(join(original, `${i}`), size, i + 1)
  }
  await first.ok(['policy', 'set', 'saving', '--erasure', '2+1'])
  await first.ok(['put', '-r', '--policy', 'saving', original, '/folder'])
  const sizeBytes = 73 * MIB + 10 * 300_000
  const storedBytes = async () => {
    const nodes = jsonLines<{ placedBytes: number }>(
      (await first.ok(['node', 'ls', '--json'])).stdout,
    )
    return nodes.reduce((sum, { placedBytes }) => sum + placedBytes, 0)
  }
  const isCoded = async () => (await storedBytes()) < 1.51 * sizeBytes
  await eventually('the whole copies are gone', isCoded, { timeoutMs: 180_000 })
  // The large file gets an additional segment, and shares the others with its earlier version.
  const { edit } = cluster.client(cluster.nodes[3]!)
  const { handle } = await edit.openWrite({ client: 'test', path: '/folder/0' })
  const change = { offset: 66 * MIB + 5, data: randomBytes(4096) }
  await edit.writeFile({ handle, ranges: [change] })
  await edit.closeFile({ handle })
  const changed = await open(join(original, '0'), 'r+')
  await changed.write(change.data, 0, 4096, change.offset)
  await changed.close()
  expect(await storedBytes()).toBeLessThan(1.53 * sizeBytes)
  for (const node of cluster.nodes) await node.run(['gc'])
  const d = first
  const [a, b, c] = cluster.others(d) as [TestNode, TestNode, TestNode]
  await a.ok(['history', 'seal'])
  const file = join(tempDir(), 'history.jsonl')
  await a.ok(['history', 'export', file])

  for (const node of cluster.nodes) await node.kill()
  const salvaged = join(tempDir(), 'salvaged')
  const salvage = await runCli(['salvage', a.dataDir, b.dataDir, c.dataDir, '--to', salvaged])
  expect(salvage.code, salvage.stdout).toBe(0)
  expect(await describeTree(join(salvaged, 'folder'))).toEqual(await describeTree(original))
  for (const node of [a, b, c]) wipeMetadata(node)
  for (const node of [a, b, c]) await node.start()
  await a.ok(['history', 'rebuild', '--from', file])
  const { token } = await cluster.client(a).cluster.invite({ uses: 2 })
  for (const node of [b, c]) await cluster.client(node).cluster.join({ token })
  const out = join(tempDir(), 'out')
  // An early attempt saves a part of the files.
  await eventually('all files are back', () => c.ok(['get', '/folder', '-o', out, '--force']), {
    timeoutMs: 180_000,
  })
  expect(await describeTree(out)).toEqual(await describeTree(original))
  expect((await a.ok(['policy', 'show', 'saving'])).stdout).toContain('2 data + 1 parity')
  expect(d.running).toBe(false)
})

test('a vault restores everything on a new node', async () => {
  const old = await spawnNode()
  const large = randomBytes(600_000)
  await old.ok(['mkdir', '/notes'])
  await old.ok(['put', '-', '/notes/large'], { input: large })
  await old.ok(['put', '-', '/notes/small'], { input: 'small' })
  const vault = await new TestVault().addTo(old)
  await backUp(old)
  await old.kill()

  const node = await spawnNode()
  await node.ok(['vault', 'rebuild', vault.location], vault.secrets)
  await node.ok(['vault', 'rm', VAULT])
  await node.ok(['gc', '--all'])
  await node.ok(['verify'])
  expect((await node.ok(['cat', '/notes/large'])).bytes.equals(large)).toBe(true)
  expect((await node.ok(['cat', '/notes/small'])).stdout).toBe('small')
  const again = await node.run(['vault', 'rebuild', vault.location], vault.secrets)
  expect([again.code, again.stderr]).toEqual([1, expect.stringContaining('has files of its own')])
})

test('an import adds the exported paths whose content still exists, and replaces no files', async () => {
  const node = await spawnNode()
  const large = randomBytes(600_000)
  await node.ok(['mkdir', '/notes'])
  await node.ok(['put', '-', '/notes/large'], { input: large })
  await node.ok(['put', '-', '/notes/small'], { input: 'small' })
  await node.ok(['history', 'seal'])
  const [file, damaged] = [join(tempDir(), 'history'), join(tempDir(), 'damaged')]
  await node.ok(['history', 'export', file])
  // A node that runs would first wait for peers.
  const other = await spawnNode()
  await other.stop()
  const refused = await other.run(['history', 'import', file])
  expect([refused.code, refused.stderr]).toEqual([4, expect.stringContaining('no file data')])

  await node.ok(['rm', '/notes/large'])
  await node.ok(['put', '-', '/notes/small'], { input: 'another' })
  writeFileSync(damaged, readFileSync(file, 'utf8').replace(/("page":".{20})./, '$1!'))
  expect((await node.run(['history', 'import', damaged])).stderr).toContain('damaged')
  expect((await node.ok(['ls', '/notes'])).stdout).toBe('small\n')
  const imported = await node.run(['history', 'import', file])
  expect([imported.code, imported.stdout]).toEqual([3, expect.stringMatching(/^imported 1 file /)])
  expect((await node.ok(['cat', '/notes/small'])).stdout).toBe('another')
  await node.ok(['history', 'import', file, '--to', '/old'])
  await node.ok(['gc', '--all'])
  expect((await node.ok(['cat', '/old/notes/small'])).stdout).toBe('small')
  expect((await node.ok(['cat', '/notes/large'])).bytes.equals(large)).toBe(true)
})

test('a known block reveals rewritten history', async () => {
  const node = await spawnNode()
  const [first, second] = ['1', '2'].map((name) => join(tempDir(), name))
  await node.ok(['mkdir', '/a'])
  await node.ok(['history', 'seal'])
  await node.ok(['history', 'export', first!])
  await node.ok(['mkdir', '/b'])
  await node.ok(['history', 'seal'])
  await node.ok(['history', 'export', second!])
  const shown = (await node.ok(['history', 'show', '2', '--qr'])).stdout
  const [, text = ''] = /^Text +(\S+)$/m.exec(shown) ?? []
  await node.ok(['history', 'verify', '--against', text])
  await node.ok(['history', 'verify', second!, '--against', text])
  const shorter = await node.run(['history', 'verify', first!, '--against', text])
  expect([shorter.code, shorter.stdout]).toEqual([
    3,
    expect.stringContaining('the block is missing'),
  ])
  const other = text.replace(/.$/, (digit) => (digit === '0' ? '1' : '0'))
  const replaced = await node.run(['history', 'verify', '--against', other])
  expect([replaced.code, replaced.stdout]).toEqual([
    3,
    expect.stringContaining('does not match the expected hash'),
  ])
})

test('an encrypted history contains no names, and can be read with its recovery words', async () => {
  const cluster = await TestCluster.start(2)
  const [a, b] = cluster.nodes as [TestNode, TestNode]
  const name = 'confidential-name'
  await a.ok(['mkdir', `/${name}`])
  await a.ok(['put', '-', `/${name}/file`], { input: `${name} in a file` })
  await a.ok(['history', 'seal'])
  const pagesOf = (node: TestNode) => join(node.dataDir, 'raft', 'pages')
  const storedPages = async (node: TestNode) => {
    await node.stop()
    const db = levelDb(pagesOf(node), {
      writeBufferSize: 2 ** 20,
      maxFileSize: 2 ** 20,
      cacheSize: 0,
    })
    const pages = await db.values(rangeOf('p/')).all()
    await db.close()
    await node.start()
    return pages
  }
  const before = await storedPages(a)
  expect(before.some((page) => inflateRawSync(page).includes(name))).toBe(true)
  const words = (await a.ok(['history', 'key', 'create'])).stdout.trim()
  expect(words.split(' ')).toHaveLength(24)
  await a.ok(['history', 'seal'])
  await eventually('both nodes have the key', () =>
    cluster.nodes.every((node) => existsSync(join(node.dataDir, 'history.keys'))),
  )
  expect(statSync(join(b.dataDir, 'history.keys')).mode & 0o777).toBe(0o600)
  expect((await b.ok(['history', 'key', 'show'])).stdout.trim()).toBe(words)
  for (const node of cluster.nodes) {
    await eventually('all pages are encrypted', async () =>
      (await storedPages(node)).every((page) => keyIdOf(page) !== undefined),
    )
  }
  const files = readdirSync(pagesOf(a), { recursive: true, encoding: 'utf8' })
    .map((name) => join(pagesOf(a), name))
    .filter((path) => statSync(path).isFile())
    .map((path) => readFileSync(path))
  for (const page of before)
    expect(files.some((file) => file.includes(Buffer.from(page)))).toBe(false)

  const file = join(tempDir(), 'history.jsonl')
  await b.ok(['history', 'export', file])
  const lines = jsonLines<{ page?: string }>(readFileSync(file, 'utf8'))
  expect(lines.filter(({ page }) => page)).not.toHaveLength(0)
  for (const line of lines) {
    const bytes = Buffer.from(line.page ?? JSON.stringify(line), 'base64')
    expect(bytes.includes(name) || JSON.stringify(line).includes(name)).toBe(false)
  }
  const other = await spawnNode()
  const refused = await other.run(['history', 'rebuild', '--from', file])
  expect([refused.code, refused.stderr]).toEqual([
    1,
    expect.stringContaining('this node does not have its key'),
  ])
  await other.ok(['history', 'key', 'add'], { input: `${words}\n` })
  await other.ok(['history', 'rebuild', '--from', file])
  expect((await other.ok(['ls', `/${name}`])).stdout).toBe('file\n')
})

test('a recovered cluster continues the history of the old one', async () => {
  const cluster = await TestCluster.start(2)
  const [a, b] = cluster.nodes as [TestNode, TestNode]
  await a.ok(['mkdir', '/old'])
  await a.ok(['history', 'seal'])
  const [last] = await blocksOf(a)
  await b.kill()
  await a.ok(['cluster', 'recover', '--force'])
  await a.ok(['mkdir', '/new'])
  await a.ok(['history', 'seal'])
  const [next, ...before] = await blocksOf(a)
  expect(before[0]).toEqual(last)
  expect((await a.ok(['history', 'show', String(next!.height), '--json'])).stdout).toContain(
    `previous ${last!.hash}`,
  )
  expect((await a.ok(['history', 'verify'])).stdout).toContain('all are intact')
})

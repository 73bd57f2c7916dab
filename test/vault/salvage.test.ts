// @module-tag full
/** Restores, cold reads, repairs and prunes with packs whose ends are damaged. */
import { rmSync, statSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { flipByte, Home } from './home.js'

const FILE_BYTES = 100_000
const FILES = Object.fromEntries(
  Array.from({ length: 20 }, (_, at) => [`f${at + 10}`, randomBytes(FILE_BYTES, at)]),
)
const TREE = Object.fromEntries(
  Object.entries(FILES).map(([name, bytes]) => [`files/${name}`, sha256(bytes)]),
)

const cutEnd = (path: string) => truncateSync(path, statSync(path).size - 100)

test.each([
  ['a corrupt trailer', (path: string) => flipByte(path, -1)],
  ['a corrupt table', (path: string) => flipByte(path, -100)],
  ['a corrupt header', (path: string) => flipByte(path, 20)],
  ['a missing end', cutEnd],
])(
  'with %s in every pack, all files are restored, and the packs are replaced',
  async (_, damage) => {
    const home = await Home.with(FILES)
    const packs = home.objects('packs')
    for (const path of packs) damage(path)
    const warning = expect.stringMatching(/found \d+ damaged packs? in/)
    expect(await home.restore()).toMatchObject({ code: 0, tree: TREE, stderr: warning })
    expect(await home.run('vault check')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('damaged data in'),
    })
    await eventually('the repair', async () =>
      (await home.run('vault status')).stdout.includes('was repaired with'),
    )
    for (const command of ['vault prune', 'vault check --all', 'vault status'])
      await home.ok(command)
    expect(home.objects('packs').filter((path) => packs.includes(path))).toEqual([])
    expect(await home.restore()).toMatchObject({ code: 0, tree: TREE })
  },
)

test('half of a pack yields the files in that half, and a rebuild reports the truncated cold files', async () => {
  const home = await Home.with(FILES)
  await home.cool(20)
  await home.ok('vault run')
  await home.peer.node.stop()
  truncateSync(home.objects('packs')[0]!, 10.5 * FILE_BYTES)
  const { code, tree } = await home.restore()
  expect(code).toBe(3)
  expect(Object.keys(TREE).filter((name) => tree[name] === TREE[name])).toHaveLength(10)
  const next = new Home(await startPeer('next'), home)
  expect((await next.run(`vault rebuild ${home.place.location}`)).stdout).toContain(
    '10 files could not be restored',
  )
})

test('a rebuild also reports the cold files in the zeroed end of a pack', async () => {
  const home = await Home.with(FILES)
  await home.cool(20)
  await home.ok('vault run')
  await home.peer.node.stop()
  const pack = home.objects('packs')[0]!
  const { size } = statSync(pack)
  for (const sizeBytes of [10.5 * FILE_BYTES, size]) truncateSync(pack, sizeBytes)
  const next = new Home(await startPeer('next'), home)
  const { stdout } = await next.run(`vault rebuild ${home.place.location}`)
  expect(stdout).toContain('10 files could not be restored')
})

test('cold files in a truncated pack are read without an index, and a prune moves them to an intact pack', async () => {
  const first = await Home.with(FILES)
  await first.cool(20)
  for (const command of ['vault run', 'gc']) await first.ok(command)
  const { dataDir, node } = first.peer
  await node.stop()
  const [pack] = first.objects('packs')
  cutEnd(pack!)
  rmSync(join(dataDir, 'vaults'), { recursive: true })

  const home = new Home(await startPeer('home', {}, dataDir), first)
  for (const [name, bytes] of Object.entries(FILES))
    expect(sha256((await home.run(`cat /files/${name}`)).bytes), name).toBe(sha256(bytes))
  await home.run('vault run')
  await home.ok('vault prune')
  expect(home.objects('packs')).not.toContain(pack)
  await home.ok('vault check --all')
  expect(await home.restore()).toMatchObject({ code: 0, tree: TREE })
})

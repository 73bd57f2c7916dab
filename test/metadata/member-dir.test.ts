import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { checkOf, foundingOf, MemberDir } from '../../src/metadata/cluster/member-dir.js'
import { FILE_FAULTS } from '../support/file-faults.js'
import { tempDir } from '../support/temp.js'

const FILES = ['member.json', 'member.copy.json']
const FOUNDER = { peerId: '12D3KooWfounder', mode: 'hybrid' }

function place(): { root: string; raft: string } {
  const root = tempDir()
  return { root, raft: join(root, 'raft') }
}

const open = (raft: string) => MemberDir.open(raft, FOUNDER)
const NEXT = { ...foundingOf(FOUNDER), clusterId: 'next', nodeId: '12D3KooWfounder:7' }

test('member: a new node founds a cluster of one, and stays in it', async () => {
  const { raft } = place()
  const { current } = await open(raft)
  expect(current.nodeId).toBe('12D3KooWfounder:1')
  expect(current.boot).toEqual({ voters: [current.nodeId], learners: [] })
  expect(current.clusterId).toMatch(/^[1-9A-HJ-NP-Za-km-z]{20,23}$/)
  expect((await open(raft)).current).toEqual(current)
  expect((await open(place().raft)).current.clusterId).not.toBe(current.clusterId)
})

test('member: each swap keeps the previous directory under a new number', async () => {
  const { root, raft } = place()
  const dir = await open(raft)
  const first = dir.current.clusterId
  writeFileSync(join(raft, 'something'), 'of the first')
  await dir.prepare()
  expect(await dir.keepPath()).toBe(join(root, `raft.${first}.1`))
  const kept = await dir.adopt(NEXT)
  expect(readFileSync(join(kept, 'something'), 'utf8')).toBe('of the first')
  expect((await open(raft)).current).toEqual(NEXT)
  mkdirSync(join(root, 'raft.next.4'))
  await dir.prepare()
  expect(await dir.adopt({ ...NEXT, clusterId: 'third' })).toBe(join(root, 'raft.next.5'))
})

test('member: a crash before the swap leaves the old membership, without leftovers', async () => {
  const { root, raft } = place()
  const dir = await open(raft)
  await dir.prepare()
  writeFileSync(join(root, 'raft.new', 'state'), 'half')
  expect((await open(raft)).current).toEqual(dir.current)
  expect(readdirSync(root)).toEqual(['raft'])
})

test('member: the next start completes a swap after a crash between the two renames', async () => {
  const { root, raft } = place()
  const dir = await open(raft)
  await dir.prepare()
  const kept = await dir.adopt(NEXT)
  // The state between the two renames: the old directory was moved away, the new one is not in
  // place yet.
  mkdirSync(join(root, 'raft.new'))
  writeFileSync(join(root, 'raft.new', 'member.json'), readFileSync(join(raft, 'member.json')))
  rmSync(raft, { recursive: true })
  expect((await open(raft)).current).toEqual(NEXT)
  expect(existsSync(kept)).toBe(true)
  expect(existsSync(join(root, 'raft.new'))).toBe(false)
})

test.each([
  ...FILE_FAULTS,
  { fault: 'the text `null`', inject: (path: string) => writeFileSync(path, 'null') },
])('member: $fault in either file is repaired, with a warning', async ({ inject }) => {
  const { raft } = place()
  const { current } = await open(raft)
  for (const path of FILES.map((name) => join(raft, name))) {
    const [before, warn] = [readFileSync(path), vi.fn()]
    inject(path)
    expect((await MemberDir.open(raft, FOUNDER, { warn })).current).toEqual(current)
    expect(warn.mock.calls).toEqual([[expect.stringContaining(`${path} is corrupt`)]])
    expect(readFileSync(path)).toEqual(before)
  }
})

test('member: unreadable files are an error with a hint', async () => {
  for (const damage of ['', '{', '{"format":1}', '[]']) {
    const { raft } = place()
    await open(raft)
    for (const name of FILES) writeFileSync(join(raft, name), damage)
    await expect(open(raft)).rejects.toMatchObject({ code: 'DATA_LOSS' })
  }
  const { raft } = place()
  mkdirSync(join(raft, 'log'), { recursive: true })
  await expect(open(raft)).rejects.toMatchObject({ code: 'DATA_LOSS' })
})

test('member: each of the two files replaces the other if it is corrupt or missing', async () => {
  const { raft } = place()
  const { current } = await open(raft)
  for (const name of FILES) {
    const path = join(raft, name)
    const whole = readFileSync(path, 'utf8')
    // Still valid JSON with all fields, so only the checksum shows the damage.
    for (const text of ['', whole.replace('hybrid', 'hybrit'), undefined]) {
      if (text === undefined) rmSync(path)
      else writeFileSync(path, text)
      expect((await open(raft)).current).toEqual(current)
      // The other file may be the next one to be damaged.
      for (const other of FILES) expect(readFileSync(join(raft, other), 'utf8')).toBe(whole)
    }
  }
})

test('member: a newer format is rejected and left unchanged', async () => {
  const { raft } = place()
  await open(raft)
  writeFileSync(
    join(raft, 'member.json'),
    JSON.stringify({ format: 2, check: checkOf({ format: 2 }) }),
  )
  await expect(open(raft)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
})

test('member: a missing log prevents startup, because its promises are unknown', async () => {
  const { raft } = place()
  const dir = await open(raft)
  await dir.checkLog()
  await dir.update({ started: true })
  await expect(dir.checkLog()).rejects.toMatchObject({ code: 'DATA_LOSS' })
  writeFileSync(join(raft, 'log.promises'), '')
  await (await open(raft)).checkLog()
})

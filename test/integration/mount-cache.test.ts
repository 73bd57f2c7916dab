// @module-tag full
/** What a mount asks its drive again, and what it must notice without asking. */
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { FRESH_MS } from '../../src/mount/inodes.js'
import { metric } from '../support/commands.js'
import { pairDevice } from '../support/devices.js'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const shell = async (cwd: string, command: string) =>
  (await promisify(execFile)('sh', ['-ec', `cd "$0"; ${command}`, cwd])).stdout

/** A drive with 80 files in two folders below `/tree`. */
async function driveOf(): Promise<TestNode> {
  const [node, tree] = [await spawnNode(), tempDir()]
  for (let n = 0; n < 80; n++) {
    mkdirSync(join(tree, `d${n % 2}`), { recursive: true })
    writeFileSync(join(tree, `d${n % 2}`, `f${n}`), 'old')
  }
  await node.ok(['put', '-r', tree, '/tree'])
  return node
}

/** Counts the calls for metadata, each of which is a round trip to a distant drive. */
async function callsOf(node: TestNode): Promise<number> {
  const counts = [...(await metric(node, 'dps_api_call_seconds_count'))]
  return counts.reduce((sum, [labels, n]) => sum + (/StatPath|ListPath/.test(labels) ? n : 0), 0)
}

async function put(node: TestNode, path: string, content: string): Promise<void> {
  const source = join(tempDir(), 'source')
  writeFileSync(source, content)
  await node.ok(['put', source, path])
}

describe.skipIf(noMountReason !== undefined)(`mount cache (${noMountReason ?? 'FUSE'})`, () => {
  test.each(['spare', 'limited device'])(
    'a %s does not ask again for files that it listed earlier, and still sees their changes',
    async (kind) => {
      const home = await driveOf()
      const spare = kind === 'spare' ? await spawnNode() : undefined
      const token = spare && (await home.ok(['cluster', 'invite'])).stdout.trim()
      await spare?.ok(['cluster', 'join', '--part-time', token!])
      const folder = await mountNode(
        spare ?? (await pairDevice(home, { invite: ['--path', '/tree'] })),
      )
      await shell(folder, 'ls -lR tree')
      await put(home, '/elsewhere', 'no concern of these files')
      // The kernel's own cache has to expire.
      await sleep(FRESH_MS + 1000)
      const before = await callsOf(spare ?? home)
      const names = Array.from({ length: 80 }, (_, n) => `tree/d${n % 2}/f${n}`)
      expect(await shell(folder, `stat -c %s ${names.join(' ')}`)).toBe('3\n'.repeat(80))
      expect((await callsOf(spare ?? home)) - before).toBeLessThanOrEqual(3)

      await shell(folder, 'test ! -e tree/d0/new')
      await put(home, '/tree/d0/new', 'new')
      expect(await shell(folder, 'cat tree/d0/new; ls tree/d0 | wc -l')).toBe('new41\n')
      await put(home, '/tree/d0/f0', 'longer')
      await home.ok(['mv', '/tree/d1', '/tree/moved'])
      await eventually('the changes are visible', async () => {
        const seen = await shell(folder, 'stat -c %s tree/d0/f0; test -e tree/d1/f1 || ls tree')
        return seen === '6\nd0\nmoved\n'
      })
    },
  )

  test('a change of permissions invalidates the cache', async () => {
    const node = await driveOf()
    await node.ok(['user', 'add', 'anna', '--path', '/tree/d0', '--path', '/tree/d1'])
    const folder = await mountNode(await pairDevice(node, { invite: ['--user', 'anna'] }))
    expect(await shell(folder, 'ls tree; stat -c %s tree/d0/f0')).toBe('d0\nd1\n3\n')
    await node.ok(['user', 'set', 'anna', '--path', '/tree/d1'])
    await eventually('only the remaining folder is listed', async () => {
      return (await shell(folder, 'ls tree')) === 'd1\n'
    })
    await sleep(FRESH_MS + 1000)
    await expect(shell(folder, 'stat tree/d0/f0')).rejects.toThrow('Permission denied')
  })

  test('a server that takes over sees what changed while there was none', async () => {
    const node = await driveOf()
    const folder = await mountNode(node)
    await shell(folder, 'ls -lR tree; test ! -e tree/new')
    const server = mountServerOf(folder)
    process.kill(server, 'SIGSTOP')
    await put(node, '/tree/d0/f0', 'longer')
    await put(node, '/tree/new', 'new')
    process.kill(server, 'SIGKILL')
    await eventually('the changes are visible', async () => {
      return (await shell(folder, 'stat -c %s tree/d0/f0 tree/new')) === '6\n3\n'
    })
  })
})

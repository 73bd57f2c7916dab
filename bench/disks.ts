/**
 * What `disk protect` costs: the memory of each disk at rest, and the time of a large put and of
 * many small ones. The baseline is a node that has the same three disks from `disk add`. Needs root
 * on Linux, because the disks are tmpfs.
 */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  BIN,
  commandOf,
  execute,
  MIB,
  note,
  report,
  rssAnon,
  startNode,
  tempPath,
} from './harness.js'

const DISKS = 3
const REST_MS = 90_000
const DISK_MB_MAX = 100

export async function run(): Promise<void> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    return note('skipped, because it needs root on Linux')
  const [large, small] = [tempPath('large'), tempPath('small')]
  fs.writeFileSync(large, randomBytes(256 * MIB))
  fs.mkdirSync(small)
  for (let at = 0; at < 2000; at++) fs.writeFileSync(`${small}/${at}`, randomBytes(4096))
  const added = await measure(false, large, small)
  const own = await measure(true, large, small)
  const against = 'the same disks from disk add'
  const value = (own.restBytes - added.restBytes) / DISKS / 1e6
  note(
    `at rest: ${own.memberBytes.map((bytes) => (bytes / 1e6).toFixed(0)).join(', ')} MB for the members`,
  )
  const reached = value <= DISK_MB_MAX
  report({
    bench: 'disks-memory',
    unit: 'MB per disk',
    value,
    baseline: added.restBytes / 1e6,
    against,
    kind: 'must',
    target: `<= ${DISK_MB_MAX}`,
    reached,
  })
  for (const [what, figure] of [
    ['256 MiB', 'largeMs'],
    ['2,000 small files', 'smallMs'],
  ] as const)
    note(`put of ${what}: ${own[figure].toFixed(0)} ms, unprotected ${added[figure].toFixed(0)} ms`)
  process.exit(0)
}

async function measure(isProtected: boolean, large: string, small: string) {
  const folders = Array.from({ length: DISKS }, () => tempPath('disk'))
  for (const folder of folders) {
    fs.mkdirSync(folder)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1g', 'dps', folder])
  }
  // The data directory stands for a small system disk.
  const node = await startNode({ env: { DPS_STORE_CAPACITY: '300M' } })
  try {
    const dps = async (...args: string[]) => {
      const startMs = performance.now()
      await execute(...commandOf(BIN, args), { DPS_PATH: node.dataDir })
      return performance.now() - startMs
    }
    if (isProtected) await dps('disk', 'protect', ...folders)
    else for (const folder of folders) await dps('disk', 'add', folder)
    const [largeMs, smallMs] = [
      await dps('put', large, '/large'),
      await dps('put', '-r', small, '/small'),
    ]
    await sleep(REST_MS)
    const children = fs.readFileSync(`/proc/${node.pid}/task/${node.pid}/children`, 'utf8')
    const memberBytes = children.split(' ').filter(Boolean).map(Number).map(rssAnon)
    return { largeMs, smallMs, restBytes: rssAnon(node.pid), memberBytes }
  } finally {
    await node.destroy()
    for (const folder of folders) execFileSync('umount', ['-l', folder])
  }
}

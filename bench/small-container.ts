/**
 * Whether the executable with default settings survives in a cgroup of 256 MB: it takes a put of 2
 * GB, backs it up, syncs 20,000 files, and backs those up too. The node, its sync process and the
 * commands share that limit. Needs root on Linux.
 */
import path from 'node:path'
import { buildExecutable } from './builds.js'
import { createCgroup } from './cgroup.js'
import {
  execute,
  note,
  randomFile,
  report,
  seconds,
  smallFiles,
  startNode,
  tempPath,
} from './harness.js'

const LIMIT_BYTES = 256e6
const LARGE_BYTES = 2e9
const SMALL_FILES = 20_000
const SAMPLE_MS = 100

export async function run(): Promise<void> {
  if (process.platform !== 'linux' || process.getuid!() !== 0)
    return note('skipped, because it needs root on Linux')
  const program = buildExecutable()
  process.env.XDG_DATA_HOME = tempPath('programs')
  const [large, small] = [randomFile(LARGE_BYTES), smallFiles(SMALL_FILES)]
  const steps = [
    ['put', large, '/large'],
    ['vault', 'add', 'backup', tempPath('vault')],
    ['vault', 'run'],
    ['sync', 'add', small, '/small'],
    ['sync', 'run'],
    ['vault', 'run'],
  ]

  const cgroup = createCgroup(LIMIT_BYTES)
  const [shell, ...prefix] = cgroup.prefix
  const node = await startNode({ prefix: cgroup.prefix, program: [program] })
  let samples: number[] = []
  const sampler = setInterval(() => samples.push(cgroup.anonymousBytes()), SAMPLE_MS)
  try {
    for (const words of steps) {
      samples = [cgroup.anonymousBytes()]
      const command = [...prefix, program, ...words, '--data-dir', node.dataDir]
      const tookSeconds = await seconds(() => execute(shell, command))
      report({
        bench: `small-container: ${words.filter((word) => !path.isAbsolute(word)).join(' ')}`,
        unit: 'MB',
        value: Math.max(...samples) / 1e6,
        seconds: tookSeconds,
        target: `<= ${LIMIT_BYTES / 1e6}, and no process is killed`,
        reached: cgroup.kills() === 0,
      })
    }
  } finally {
    clearInterval(sampler)
    if (cgroup.kills() > 0) note(`the kernel has killed ${cgroup.kills()} processes`)
    await node.stop()
    await cgroup.remove()
  }
}

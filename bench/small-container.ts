/**
 * Whether the executable with default settings survives in a cgroup of 256 MB: it takes a put of 2
 * GB, backs it up, syncs 20,000 files, and backs those up too. The node, its sync process and the
 * commands share that limit. Needs root on Linux.
 */
import fs from 'node:fs'
import path from 'node:path'
import { until } from './cluster-meter.js'
import { buildExecutable } from './earlier-build.js'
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

/** The names of files and fields, by the version of cgroups. */
const V1 = {
  root: '/sys/fs/cgroup/memory',
  limit: 'memory.limit_in_bytes',
  swap: ['memory.swappiness', '0'],
  events: 'memory.oom_control',
  anonymous: 'total_rss',
} as const
const V2 = {
  root: '/sys/fs/cgroup',
  limit: 'memory.max',
  swap: ['memory.swap.max', '0'],
  events: 'memory.events',
  anonymous: 'anon',
} as const

/** Creates a cgroup without swap. `prefix` runs a command in it. */
function createCgroup() {
  const names = fs.existsSync(V1.root) ? V1 : V2
  const folder = path.join(names.root, `dps-bench-${process.pid}`)
  fs.mkdirSync(folder)
  for (const [file, value] of [[names.limit, `${LIMIT_BYTES}`], names.swap]) {
    if (file === names.limit || fs.existsSync(path.join(folder, file)))
      fs.writeFileSync(path.join(folder, file), value)
  }
  const field = (file: string, name: string) => {
    const text = fs.readFileSync(path.join(folder, file), 'utf8')
    return Number(new RegExp(`^${name} (\\d+)`, 'm').exec(text)![1])
  }
  return {
    prefix: ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', folder] as const,
    anonymousBytes: () => field('memory.stat', names.anonymous),
    kills: () => field(names.events, 'oom_kill'),
    /** Also kills the sync process that a killed node has left behind. */
    async remove() {
      const pids = () => fs.readFileSync(path.join(folder, 'cgroup.procs'), 'utf8').match(/\d+/g)
      for (const pid of pids() ?? []) process.kill(Number(pid), 'SIGKILL')
      await until('the cgroup is empty', async () => pids() === null)
      fs.rmdirSync(folder)
    },
  }
}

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

  const cgroup = createCgroup()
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

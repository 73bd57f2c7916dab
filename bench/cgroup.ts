/** Runs processes under a memory limit. Needs root on Linux. */
import fs from 'node:fs'
import path from 'node:path'
import { until } from './cluster-meter.js'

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
export function createCgroup(limitBytes: number) {
  const names = fs.existsSync(V1.root) ? V1 : V2
  const folder = path.join(names.root, `dps-bench-${process.pid}`)
  fs.mkdirSync(folder)
  for (const [file, value] of [[names.limit, `${limitBytes}`], names.swap]) {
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

/**
 * The start of the single executable to `Daemon is ready`, against that of the package on the
 * Node.js that runs this. The first start is that of a new user: no data, no compiled code, and
 * nothing unpacked. CPU time is only known on Linux.
 */
import fs from 'node:fs'
import path from 'node:path'
import { buildExecutable } from './builds.js'
import { BIN, median, ROUNDS, report, startNode, tempPath } from './harness.js'

const RATIO_MAX = 1.5

/** The CPU time of all threads of a process so far. */
function cpuMs(pid: number): number {
  const threads = `/proc/${pid}/task`
  if (!fs.existsSync(threads)) return Number.NaN
  const [user, system] = fs
    .readFileSync(`/proc/${pid}/stat`, 'utf8')
    .split(') ')[1]!
    .split(' ')
    .slice(11)
  return (Number(user) + Number(system)) * 10
}

/** Starts a node twice in a new home folder. */
async function twoStarts(program: string[]) {
  const home = tempPath('home')
  const env = { XDG_DATA_HOME: home, XDG_CACHE_HOME: home }
  const start = async () => {
    const node = await startNode({ program, env, dataDir: path.join(home, 'data') })
    const figures = { readyMs: node.readyMs, cpuMs: cpuMs(node.pid) }
    await node.stop()
    return figures
  }
  const starts = { first: await start(), later: await start() }
  fs.rmSync(home, { recursive: true })
  return starts
}

export async function run(): Promise<void> {
  const file = buildExecutable()
  const ours = []
  const theirs = []
  for (let round = 0; round < ROUNDS; round++) {
    ours.push(await twoStarts([file]))
    theirs.push(await twoStarts([process.execPath, BIN]))
  }
  for (const start of ['first', 'later'] as const) {
    const value = median(ours.map((each) => each[start].readyMs))
    const baseline = median(theirs.map((each) => each[start].readyMs))
    report({
      bench: `executable ready, ${start} start`,
      unit: 'ms',
      value,
      baseline,
      against: `the package on Node.js ${process.versions.node}`,
      ratio: value / baseline,
      cpuMs: median(ours.map((each) => each[start].cpuMs)),
      baselineCpuMs: median(theirs.map((each) => each[start].cpuMs)),
      target: `<= ${RATIO_MAX} x`,
      reached: value <= RATIO_MAX * baseline,
    })
  }
}

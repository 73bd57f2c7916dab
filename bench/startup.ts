/** `--help`, commands that ask a node, and a start to `Daemon is ready`, against `node -e 0`. */
import { spawnSync } from 'node:child_process'
import { BIN, median, ROUNDS, report, startNode } from './harness.js'

function timed(args: string[]): number {
  const startedAt = performance.now()
  const { status } = spawnSync(process.execPath, args, { stdio: 'ignore' })
  if (status !== 0) throw new Error(`${args.join(' ')} ended with ${status}`)
  return performance.now() - startedAt
}

/** Commands that ask a running node. */
const ASKING = ['id', 'status', 'ls', 'ls /', 'cat /small', 'stat /small', 'swarm peers']
const ASKING_MS_MAX = 80

async function asking(): Promise<void> {
  const node = await startNode()
  const here = ['--data-dir', node.dataDir]
  timed([BIN, 'put', BIN, '/small', ...here])
  const bare: number[] = []
  const times = ASKING.map((): number[] => [])
  for (let round = 0; round < Math.max(ROUNDS, 5) * 2; round++) {
    bare.push(timed(['-e', '0']))
    for (const [i, command] of ASKING.entries()) {
      times[i]!.push(timed([BIN, ...command.split(' '), ...here]))
    }
  }
  await node.destroy()
  const baseline = median(bare)
  for (const [i, command] of ASKING.entries()) {
    const value = median(times[i]!)
    const overBaselineMs = value - baseline
    const reached = overBaselineMs <= ASKING_MS_MAX
    const target = `<= +${ASKING_MS_MAX} ms`
    const against = 'node -e 0'
    report({
      bench: command,
      unit: 'ms',
      value,
      baseline,
      against,
      overBaselineMs,
      target,
      reached,
    })
  }
}

export async function run(): Promise<void> {
  await asking()
  timed(['-e', '0'])
  timed([BIN, '--help'])
  const bare: number[] = []
  const help: number[] = []
  const ready: number[] = []
  const again: number[] = []
  for (let round = 0; round < Math.max(ROUNDS, 5) * 2; round++) {
    bare.push(timed(['-e', '0']))
    help.push(timed([BIN, '--help']))
    // The first start makes the data directory, the second opens it.
    const first = await startNode()
    ready.push(first.readyMs)
    await first.stop()
    const second = await startNode({ dataDir: first.dataDir })
    again.push(second.readyMs)
    await second.destroy()
  }
  const baseline = median(bare)
  const over = (values: number[]) => median(values) - baseline
  const common = { unit: 'ms', baseline, against: 'node -e 0' }
  report({
    bench: 'help',
    ...common,
    value: median(help),
    overBaselineMs: over(help),
    target: '<= +120 ms',
    reached: over(help) <= 120,
  })
  report({
    bench: 'ready',
    ...common,
    value: median(ready),
    overBaselineMs: over(ready),
    secondStartMs: median(again),
    target: '<= +300 ms',
    reached: over(ready) <= 300,
  })
}

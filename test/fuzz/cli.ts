/**
 * `npm run fuzz -- [--seconds N] [--seed S] [--first NUMBER]`
 *
 * Attacks a real node with random and damaged frames, and checks that it keeps running. See
 * docs/internals/hacking.md.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { type BenchNode, MIB, startNode } from '../../bench/harness.js'
import { runCommand, terminateOnSignals, wholeNumber } from '../support/test-command.js'
import { watch } from './watch.js'

const OPTIONS = {
  seconds: { type: 'string', default: '600' },
  seed: { type: 'string', default: String(Date.now() % 1_000_000) },
  first: { type: 'string', default: '0' },
  'ready-ms': { type: 'string', default: '1000' },
  help: { type: 'boolean', default: false },
} as const

const HELP = `npm run fuzz -- [options]

  --seconds N    how long (600)
  --seed S       decides every byte that is sent (a new one each time)
  --first NUMBER begins with this attack of the seed (0)
  --ready-ms N   how long /ready may take (1000), and a get 30 times that; more on a busy machine`

const ATTACKERS = 2

/** The latest attack of each attacker, and how many there were of each kind. */
const latest: string[] = []
const counts = new Map<string, number>()
const attackers: ChildProcess[] = []
const nodes: BenchNode[] = []

/**
 * Resolves with the first attack. If a process exits, a new one continues with the next attack.
 */
function startAttacker(addr: string, seed: number, at: number, from: number): Promise<void> {
  const args = [join(import.meta.dirname, 'attacker.mjs'), addr, String(seed), String(from)]
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] })
  attackers[at] = child
  let next = from
  child.once('exit', () => {
    if (!child.killed) void startAttacker(addr, seed, at, next)
  })
  return new Promise((resolve) => {
    createInterface({ input: child.stdout }).on('line', (line) => {
      const [number, name = ''] = line.split(' ')
      next = Number(number) + 1
      latest[at] = line
      counts.set(name, (counts.get(name) ?? 0) + 1)
      resolve()
    })
  })
}

function killAttackers(): void {
  for (const child of attackers) child.kill('SIGKILL')
}

async function main(): Promise<number> {
  const { values } = parseArgs({ options: OPTIONS })
  if (values.help) {
    console.log(HELP)
    return 0
  }
  const seconds = wholeNumber(values.seconds)
  const seed = wholeNumber(values.seed)
  const first = wholeNumber(values.first)
  const readyMs = wholeNumber(values['ready-ms'])
  const limits = { memoryBytesMax: 700 * MIB, readyMsMax: readyMs, transferMsMax: 30 * readyMs }

  // The connection limit is low, so that the attackers reach it.
  const target = await startNode({ env: { DPS_NETWORK_MAX_CONNECTIONS: '40' } })
  nodes.push(target)
  const addr = target.addrs[0]!
  const honest = await startNode({ bootstrap: [addr] })
  nodes.push(honest)
  await honest.client.node.swarmConnect({ addr })
  await Promise.all(
    Array.from({ length: ATTACKERS }, (_, at) => startAttacker(addr, seed, at, first + at * 1e6)),
  )

  console.log(`seed ${seed}, ${seconds} s`)
  try {
    const seen = await watch(target, honest, limits, AbortSignal.timeout(seconds * 1000))
    const attacked = [...counts].map(([name, count]) => `${count} ${name}`).join(', ')
    console.log(
      `fine: ${attacked}; ${seen.transfers} transfers, the slowest ${seen.transferMsMost.toFixed()} ms; ` +
        `/ready within ${seen.readyMsMost.toFixed()} ms (${seen.honestReadyMsMost.toFixed()} ms at the other node); at most ${Math.round(seen.memoryBytesMost / MIB)} MiB`,
    )
    return 0
  } catch (error) {
    console.log(`failed: ${error instanceof Error ? error.message : error}`)
    for (const line of latest) {
      const number = line.split(' ')[0]
      console.log(`during ${line}; again: npm run fuzz -- --seed ${seed} --first ${number}`)
    }
    return 1
  }
}

process.on('exit', killAttackers)
terminateOnSignals()
await runCommand(main)
killAttackers()
await Promise.all(nodes.flatMap((node) => [node.client.close(), node.kill()]))

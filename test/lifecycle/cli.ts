/** `npm run lifecycle -- [options]`. See docs/internals/hacking.md#whole-lives. */
import { fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { hasLoopDisks } from '../support/loop-disk.js'
import { cleanUpFile } from '../support/temp.js'
import { runCommand, terminate, UsageError, wholeNumber } from '../support/test-command.js'
import { Household } from './household.js'
import { liveGenerated, liveSteps } from './life.js'

const HELP = `npm run lifecycle -- [options]

  --lives N      number of lives (default: 1)
  --seed N       seed of the first life; the others count up from it (default: a new one)
  --length N     steps in each life (default: 12)
  --steps "..."  runs these steps instead of generated ones
  --jobs N       lives at once (default: 2)
  --keep         keeps the logs of lives that pass, too`

const OPTIONS = {
  lives: { type: 'string', default: '1' },
  seed: { type: 'string', default: String(randomInt(2 ** 30)) },
  length: { type: 'string', default: '12' },
  steps: { type: 'string' },
  jobs: { type: 'string', default: '2' },
  keep: { type: 'boolean' },
  help: { type: 'boolean' },
  // Set for the process of a single life.
  logs: { type: 'string' },
} as const

const parseOptions = () => parseArgs({ options: OPTIONS }).values
type Values = ReturnType<typeof parseOptions>

function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  return error.cause === undefined ? error.message : `${error.message}: ${describe(error.cause)}`
}

/** Runs one life in this process, prints its result, and returns whether it passed. */
async function runLife(values: Values, seed: number, logs: string): Promise<boolean> {
  const startedAtMs = Date.now()
  mkdirSync(logs)
  const home = new Household(seed, (text) => {
    const time = new Date().toISOString().slice(11, 21)
    appendFileSync(join(logs, 'life.log'), `${time} ${text.trim().replaceAll('\n', '\n    ')}\n`)
  })
  const life = values.steps
    ? liveSteps(home, values.steps)
    : liveGenerated(home, seed, wholeNumber(values.length))
  const interrupted = new Promise<string>((resolve) => {
    for (const event of ['SIGINT', 'SIGTERM', 'disconnect'])
      process.on(event, () => resolve('interrupted'))
  })
  // The listener for `disconnect` would keep this process alive.
  process.channel?.unref()
  const failure = await Promise.race([life.then(() => undefined, describe), interrupted])
  for (const { name, node } of home.installed) writeFileSync(join(logs, `${name}.log`), node.log)
  await cleanUpFile()

  const steps = home.history.join(' ')
  const seconds = Math.round((Date.now() - startedAtMs) / 1000)
  const lines = [`${failure ? 'FAIL' : 'ok  '} seed ${seed}, ${seconds} s: ${steps}`]
  if (failure) lines.push(failure, `replay: npm run lifecycle -- --seed ${seed} --steps "${steps}"`)
  if (failure || values.keep) lines.push(`logs: ${logs}`)
  else rmSync(logs, { recursive: true })
  console.log(lines.join('\n').replaceAll('\n', '\n     '))
  // A life can't be cancelled, and its next step would start nodes and mount disks again.
  if (failure === 'interrupted') terminate('SIGTERM')
  return failure === undefined
}

/** Runs each life in a process of its own, because mounting and copying disks blocks it. */
async function runLives(values: Values, first: number, count: number): Promise<boolean> {
  if (!hasLoopDisks())
    throw new UsageError('this test needs Linux, root, loop devices, mkfs.ext4 and python3')
  const jobs = Math.max(1, wholeNumber(values.jobs))
  const logs = mkdtempSync(join(tmpdir(), 'dps-lifecycle-'))
  let [started, passed, isInterrupted] = [0, 0, false]
  // A terminal sends the signal to the lives too, which then unmount their disks.
  process.on('SIGINT', () => (isInterrupted = true))
  const work = async (_: unknown, job: number) => {
    while (started < count && !isInterrupted) {
      const seed = `${first + started++}`
      const args = [...process.argv.slice(2), '--seed', seed, '--logs', join(logs, seed)]
      // `freePort` gives each worker its own range of ports.
      const env = { ...process.env, VITEST_POOL_ID: `${job}` }
      const [code] = await once(fork(fileURLToPath(import.meta.url), args, { env }), 'exit')
      if (code === 0) passed++
    }
  }
  await Promise.all(Array.from({ length: jobs }, work))
  console.log(`${passed} of ${count} lives passed`)
  if (passed === count && !values.keep) rmSync(logs, { recursive: true })
  return passed === count
}

await runCommand(async () => {
  const values = parseOptions()
  if (values.help) {
    console.log(HELP)
    return 0
  }
  const seed = wholeNumber(values.seed)
  // Validated here so that the error is reported once, and not by every life.
  wholeNumber(values.length)
  const run = values.logs
    ? runLife(values, seed, values.logs)
    : runLives(values, seed, wholeNumber(values.lives))
  return (await run) ? 0 : 1
})

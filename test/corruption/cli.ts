/**
 * `npm run corruption -- [options]`: the fault matrix. See
 * docs/internals/hacking.md#the-fault-matrix.
 */
import { randomInt } from 'node:crypto'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { between, MIB, seededRandom } from '../support/data.js'
import { runCommand, terminateOnSignals, UsageError, wholeNumber } from '../support/test-command.js'
import { type DataFile, describeFault, drawFault, FAULT_TYPES, kindOf, kindsIn } from './faults.js'
import { type Setup, type Template, templatesIn } from './template.js'
import { runTrial, type Trial } from './trial.js'

const HELP = `npm run corruption -- [options]

Without options, it tries each fault on each kind of file, on a single node and on a member of
three, after a clean stop and after kill -9.

  --single, --member  only on a single node, or only on a member
  --random N          N random faults instead; on a single node unless --member is given
  --control N         N trials without a fault instead; likewise
  --only REGEXP       only the trials whose name matches, like "kill flip raft/state-N/N.ldb"
  --list              prints the trials without running them
  --seed S            decides the files and positions (default: a new one)
  --salvage           runs salvage in each trial on a single node (default: in a quarter)
  --template DIR      keeps the aged drives in DIR, and reuses them if they are there
  --keep              keeps the folder of each failed trial, and prints how to repeat it
  --jobs N            trials at once (default: 2)
  --timeout SECONDS   how long a check may keep failing (default: 20, on a member 90)

DPS=PROGRAM in the environment tests another build.`

const OPTIONS = {
  single: { type: 'boolean' },
  member: { type: 'boolean' },
  random: { type: 'string' },
  control: { type: 'string' },
  only: { type: 'string', default: '' },
  list: { type: 'boolean' },
  seed: { type: 'string', default: String(randomInt(2 ** 31)) },
  salvage: { type: 'boolean' },
  template: { type: 'string' },
  keep: { type: 'boolean' },
  jobs: { type: 'string', default: '2' },
  timeout: { type: 'string' },
  help: { type: 'boolean' },
} as const

const parseOptions = () => parseArgs({ options: OPTIONS }).values
type Values = ReturnType<typeof parseOptions>

/**
 * Large files are chosen more often, as on a real disk, but only so much that the small ones still
 * get their turn.
 */
function drawKind(kinds: Map<string, DataFile[]>, random: () => number): DataFile[] {
  const tickets = [...kinds].flatMap(([kind, files]) => {
    const bytes = kind.endsWith('ballast') ? 0 : files.reduce((sum, f) => sum + f.sizeBytes, 0)
    return Array<DataFile[]>(1 + Math.floor(Math.min(bytes, MIB) ** 0.25)).fill(files)
  })
  return tickets[between(random, 0, tickets.length - 1)]!
}

function plan(values: Values, templates: Template[], count: number | undefined): Trial[] {
  const random = seededRandom(wholeNumber(values.seed))
  const pick = <T>(items: readonly T[]) => items[between(random, 0, items.length - 1)]!
  const trials: Trial[] = []
  const add = (template: Template, victim: number, fault: Trial['fault']) => {
    const salvages = (random() < 0.25 || values.salvage === true) && template.setup === 'single'
    trials.push({ template, victim, fault, salvages })
  }
  const kinds = new Map(
    templates.map((each) => [each, each.peerIds.map((_, node) => kindsIn(each, node))]),
  )
  if (count !== undefined) {
    while (trials.length < count) {
      const template = templates[trials.length % templates.length]!
      const victim = between(random, 0, template.peerIds.length - 1)
      const files = drawKind(kinds.get(template)![victim]!, random)
      const fault = drawFault(pick(FAULT_TYPES), files, random)
      if (values.random === undefined) add(template, victim, undefined)
      else if (fault) add(template, victim, fault)
    }
    return trials
  }
  for (const [template, ofNodes] of kinds) {
    add(template, 0, undefined)
    for (const kind of new Set(ofNodes.flatMap((each) => [...each.keys()]))) {
      for (const type of FAULT_TYPES) {
        // Some kinds are on one member only, such as the index of the vault.
        const victim = pick([...ofNodes.keys()].filter((node) => ofNodes[node]!.has(kind)))
        const fault = drawFault(type, ofNodes[victim]!.get(kind)!, random)
        if (fault) add(template, victim, fault)
      }
    }
  }
  return trials
}

function nameOf({ template: { setup, stop }, fault }: Trial, index: number): string {
  const what = fault ? `${fault.type} ${kindOf(fault.path)}` : 'control'
  return `#${index + 1} ${setup} ${stop} ${what}`
}

/**
 * The same seed gives the same fault only with the same template, whose bytes depend on keys and
 * timing.
 */
function commandToRepeat(values: Values, templateRoot: string, index: number): string {
  const flags = (['single', 'member', 'salvage'] as const).filter((flag) => values[flag])
  const options = (['random', 'control', 'seed', 'timeout'] as const).filter((key) => values[key])
  return [
    `${process.env.DPS ? `DPS=${process.env.DPS} ` : ''}npm run corruption --`,
    ...flags.map((flag) => `--${flag}`),
    ...options.map((key) => `--${key} ${values[key]}`),
    `--template ${templateRoot} --keep --only '^#${index + 1} '`,
  ].join(' ')
}

const secondsSince = (startMs: number) => `${((performance.now() - startMs) / 1000).toFixed(1)} s`

function parsePattern(text: string): RegExp {
  try {
    return new RegExp(text)
  } catch {
    throw new UsageError(`not a regular expression: ${text}`)
  }
}

async function main(): Promise<number> {
  const values = parseOptions()
  if (values.help) {
    console.log(HELP)
    return 0
  }
  if (process.platform !== 'linux') throw new UsageError('the fault matrix runs only on Linux')

  const seed = wholeNumber(values.seed)
  const jobs = Math.max(1, wholeNumber(values.jobs))
  const only = parsePattern(values.only)
  const [count, timeout] = [values.random ?? values.control, values.timeout].map((text) =>
    text === undefined ? undefined : wholeNumber(text),
  )
  const setups: Setup[] = []
  if (values.single || !values.member) setups.push('single')
  if (values.member || (!values.single && count === undefined)) setups.push('member')

  const work = fs.mkdtempSync(join(tmpdir(), 'dps-corruption-'))
  // npm runs scripts in the root of the clone, and passes on the folder in which it was called.
  const templateRoot = values.template
    ? resolve(process.env.INIT_CWD ?? '.', values.template)
    : join(work, 'templates')
  let isWorkKept = false
  process.on('exit', () => {
    if (!isWorkKept) fs.rmSync(work, { recursive: true, force: true, maxRetries: 5 })
  })

  console.log(`seed ${seed}, on Node.js ${process.versions.node}`)
  const templates: Template[] = []
  for (const setup of setups) {
    const startMs = performance.now()
    templates.push(...Object.values(await templatesIn(templateRoot, setup)))
    console.log(`templates for ${setup}: ${secondsSince(startMs)}`)
  }
  const queue = [...plan(values, templates, count).entries()].filter(([at, trial]) =>
    only.test(nameOf(trial, at)),
  )
  if (queue.length === 0) throw new UsageError('no trial matches')
  const totals = { passed: 0, failed: 0 }

  async function runQueue(): Promise<void> {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const [index, trial] = next
      const where = trial.fault ? ` (n${trial.victim}/${describeFault(trial.fault)})` : ''
      const title = nameOf(trial, index) + where
      if (values.list) {
        console.log(title)
        continue
      }
      const startMs = performance.now()
      const folder = join(work, `trial-${index + 1}`)
      const seconds = timeout ?? (trial.template.setup === 'single' ? 20 : 90)
      const { failure, notes } = await runTrial(trial, folder, 1000 * seconds)
      totals[failure ? 'failed' : 'passed']++
      const details = [secondsSince(startMs), ...notes].join('; ')
      const reason = failure?.replaceAll(`${folder}/`, '').replace(/\s+/g, ' ').slice(0, 600)
      console.log(failure ? `FAIL ${title} [${details}]: ${reason}` : `ok   ${title} [${details}]`)
      if (failure && values.keep) {
        isWorkKept = true
        console.log(
          `     kept ${folder}; repeat it with: ${commandToRepeat(values, templateRoot, index)}`,
        )
      } else fs.rmSync(folder, { recursive: true })
    }
  }

  // If a job throws, the others finish their current trial, which stops its nodes.
  await Promise.all(Array.from({ length: jobs }, runQueue)).finally(() => queue.splice(0))
  if (!values.list) console.log(`${totals.passed} passed, ${totals.failed} failed`)
  return totals.failed === 0 ? 0 : 1
}

terminateOnSignals()
await runCommand(main)

/** Runs each test once as it is, and then again with each living mutant that it has reached. */
import { writeFileSync } from 'node:fs'
import { TestRunner } from 'vitest'

/** A mutant that is reached so many times as often as usual has made a loop endless. */
const HITS_FACTOR = 100
/** A test with a mutant hangs if it takes this much longer than five times its usual time. */
const PATIENCE_MS = 3000
// Tests may replace these.
const { setTimeout, clearTimeout } = globalThis
const now = performance.now.bind(performance)

const killed = new Set()
const reachedByAny = new Set()
/** `hits` counts how often each mutant was reached. */
const idle = () => ({ mutant: undefined, hitsMax: 0, hits: new Map() })
let run = idle()

globalThis.__isMutant = (id) => {
  const hits = (run.hits.get(id) ?? 0) + 1
  run.hits.set(id, hits)
  if (id !== run.mutant) return false
  if (hits > run.hitsMax) throw new Error('endless loop')
  return true
}

export default class MutantRunner extends TestRunner {
  async runTask(test) {
    const startMs = now()
    const usual = await runWith(test, { limitMs: 60_000 })
    const limitMs = 5 * (now() - startMs) + PATIENCE_MS
    const passes = (mutant) =>
      runWith(test, { mutant, hitsMax: HITS_FACTOR * usual.get(mutant), limitMs }).catch(
        () => false,
      )
    const living = [...usual.keys()].filter((mutant) => !killed.has(mutant))
    for (const mutant of usual.keys()) reachedByAny.add(mutant)
    // A test that can't be repeated fails with every mutant, and so does one whose shared state a
    // mutant has damaged.
    if (living.length === 0 || !(await passes(undefined))) return
    const noticed = []
    for (const mutant of living) if (!(await passes(mutant))) noticed.push(mutant)
    if (await passes(undefined)) for (const mutant of noticed) killed.add(mutant)
  }

  onAfterRunFiles(...files) {
    const results = { killed: [...killed], reached: [...reachedByAny] }
    writeFileSync(process.env.DPS_MUTATE_RESULTS, JSON.stringify(results))
    return super.onAfterRunFiles(...files)
  }
}

/** Returns how often the test has reached each mutant. Rejects if it fails. */
async function runWith(test, { mutant, hitsMax, limitMs }) {
  const own = { mutant, hitsMax, hits: new Map() }
  run = own
  let timer
  const hanging = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error('the test hangs')), limitMs)
  })
  try {
    await Promise.race([TestRunner.getTestFn(test)(), hanging])
    return own.hits
  } finally {
    clearTimeout(timer)
    run = idle()
    for (const cleanUp of test.onFinished?.splice(0).reverse() ?? []) await cleanUp(test.context)
  }
}

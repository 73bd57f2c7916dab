/**
 * A reporter for vitest. It shows the progress of `npm test`. After a run it lists the skipped
 * tests and, for the other tiers, what this machine is missing for them. It comes before vitest's
 * own reporter, so that the result is the last thing that a run prints.
 *
 * For `.ci/run`, if `DPS_TEST_COUNTS` names a file: it also prints the slowest files, and writes
 * them into that file, after the line `passed failed skipped`. If `DPS_TEST_RECORD` is set, it
 * records how long the files of the full tier took.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { missingNeeds } from './test-needs.mjs'
import { DURATIONS, TIERS, testFiles } from './test-plan.mjs'

/** Together they take most of the time. */
const SLOWEST = 25
const MISPLACED =
  "a test can have only one tag. Give `full` to the whole file, and write 'slow' in the test file itself"

export default class TestSummary {
  onInit(vitest) {
    this.vitest = vitest
  }

  onTestRunStart(files) {
    this.total = files.length
    this.done = 0
  }

  /** Prints a line for each tenth of the files. The other tiers print one for each file. */
  onTestModuleEnd() {
    if (!this.vitest.config.tagsFilter?.includes(TIERS.quick)) return
    const tenthOf = (done) => Math.floor((10 * done) / this.total)
    if (tenthOf(this.done++) < tenthOf(this.done))
      console.log(` ${this.done} of ${this.total} test files done`)
  }

  onTestRunEnd(files, unhandledErrors) {
    const testsThat = (state) => files.flatMap((file) => [...file.children.allTests(state)])
    const { tagsFilter = [], testNamePattern, shard } = this.vitest.config
    const isSelected = ({ tags }) => tagsFilter.every((filter) => matches(filter, tags))
    const skipped = testsThat('skipped').filter(isSelected)
    // Tests that `-t` leaves out count as skipped too.
    if (!testNamePattern) printSkipped(skipped)
    if (tagsFilter.includes(TIERS.quick))
      console.log('For the other tiers, run: npm run test:slow, npm run test:full')
    else if (skipped.length > 0 && !testNamePattern) printMissingNeeds()
    // New durations would move files between this shard and the next one.
    if (process.env.DPS_TEST_RECORD && !testNamePattern && !shard) recordDurations(files)
    const misplaced = misplacedTests(files)
    for (const { module, fullName } of misplaced) {
      console.error(`FAIL  ${module.relativeModuleId} > ${fullName}: ${MISPLACED}`)
      process.exitCode = 1
    }
    const { DPS_TEST_COUNTS: path } = process.env
    if (path === undefined) return
    const slowest = slowestOf(files)
    console.log(slowest)
    // A file that couldn't be loaded has no tests. It must not count as an empty one.
    const broken = files.filter((file) => file.errors().length > 0)
    const failed =
      testsThat('failed').length + broken.length + unhandledErrors.length + misplaced.length
    writeFileSync(path, `${testsThat('passed').length} ${failed} ${skipped.length}\n${slowest}\n`)
  }
}

/**
 * Knows the filters of the tiers. Any other expression matches, so that no skipped test is hidden.
 */
function matches(filter, tags) {
  return !Object.values(TIERS).includes(filter) || filter === TIERS[tags[0] ?? 'quick']
}

/**
 * Returns the tests that would run in no tier or in two, because their tags differ from what the
 * test plan has read.
 */
function misplacedTests(files) {
  const planned = new Map(testFiles().map(({ path, tiers }) => [path, tiers]))
  return files.flatMap((file) =>
    [...file.children.allTests()].filter(
      ({ tags }) =>
        tags.length > 1 || !planned.get(file.relativeModuleId)?.includes(tags[0] ?? 'quick'),
    ),
  )
}

/**
 * Updates `test/durations.json`, from which the shards are planned. A file that failed keeps its
 * earlier duration.
 */
function recordDurations(files) {
  const durations = JSON.parse(readFileSync(DURATIONS, 'utf8'))
  for (const file of files.filter((each) => each.ok())) {
    const { collectDuration, duration } = file.diagnostic()
    durations[file.relativeModuleId] = Math.ceil((collectDuration + duration) / 1000)
  }
  const entries = testFiles()
    .filter(({ tag }) => tag === 'full')
    .map(({ path }) => [path, durations[path]])
  writeFileSync(DURATIONS, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`)
}

function printSkipped(tests) {
  for (const test of tests) {
    const { note } = test.result()
    console.log(
      `SKIPPED  ${test.module.relativeModuleId} > ${test.fullName}${note ? ` (${note})` : ''}`,
    )
  }
}

function printMissingNeeds() {
  const missing = missingNeeds()
  if (missing.length > 0)
    console.log('\nThe full tests need programs that this machine is missing:')
  for (const { purpose, remedy } of missing) console.log(`  for ${purpose}: ${remedy}`)
  console.log()
}

/** A line for each: its time, its CPU time (from test/support/setup.ts), and its slowest test. */
function slowestOf(files) {
  const msOf = (task) => task.diagnostic()?.duration ?? 0
  const sorted = (tasks) => [...tasks].sort((a, b) => msOf(b) - msOf(a))
  const seconds = (ms = 0) => `${Math.round(ms / 1000)} s`
  const lineOf = (file) => {
    const tests = sorted(file.children.allTests())
    const times = [msOf(file), file.meta().cpuMs].map((ms) => seconds(ms).padStart(7)).join(' ')
    const first = tests[0] && `, ${seconds(msOf(tests[0]))} for "${tests[0].name.slice(0, 40)}"`
    return `${times} CPU   ${file.relativeModuleId}: ${tests.length} tests${first ?? ''}`
  }
  return sorted(files).slice(0, SLOWEST).map(lineOf).join('\n')
}

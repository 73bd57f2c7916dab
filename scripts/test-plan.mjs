/**
 * Decides when and how each test file runs: its tier, its project of vitest, and its shard of CI.
 * See docs/internals/hacking.md#tests.
 *
 *   node scripts/test-plan.mjs           lists the shards with their files
 *   node scripts/test-plan.mjs count     prints the number of shards
 *   node scripts/test-plan.mjs due N     prints the shards that are due at the Nth commit
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))

/** The `--tagsFilter` that selects each tier. */
export const TIERS = { quick: 'not slow and not full', slow: 'slow', full: 'full' }

/**
 * The projects run one after the other, and a file belongs to the first whose pattern matches its
 * path. They only say how many files run at once on two cores.
 */
export const PROJECTS = [
  // Each of these files keeps all cores busy by itself.
  { name: 'simulators', pattern: /^test\/sim\//, workers: 1, isForTagged: true },
  // These files start many programs. More than two at once would delay elections, and be no faster.
  {
    name: 'processes',
    pattern:
      /^test\/(smoke|integration|interop|clients|corruption|lifecycle)\/|^test\/web\/household/,
    workers: 2,
  },
  // Chromium aborts its requests when a test adds network interfaces. `web/household` does that, so
  // it runs with the processes above.
  { name: 'browsers', pattern: /^test\/web\//, workers: 2 },
  // One for each core, and one for the time in which the others wait for a timer or the disk.
  { name: 'modules', pattern: /^/, workers: 3 },
]

/** The seconds that each file of the full tier has taken on two cores. */
export const DURATIONS = join(ROOT, 'test', 'durations.json')
/** Assumed for a file that has no recorded duration yet. */
const NEW_FILE_SECONDS = 60
/** When the average shard would take longer than this, shards are added. */
const SHARD_SECONDS_MAX = 600
/**
 * How long the shards of a plain `.ci/run` may take together. It runs at least a fifth of them
 * anyway.
 */
const BUDGET_SECONDS = 1500

/**
 * Returns all test files, sorted by their paths, which are relative to the clone.
 *
 * `tag` is the tier that a file gives to all its tests. `tiers` are those in which it has tests.
 */
export function testFiles() {
  return readdirSync(join(ROOT, 'test'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => `test/${name.replaceAll(sep, '/')}`)
    .sort()
    .map((path) => {
      const source = readFileSync(join(ROOT, path), 'utf8')
      // As vitest reads it.
      const [, tag] = /(?:\/\/|\*)\s*@module-tag\s+(\w+)/.exec(source) ?? []
      if (tag !== undefined && tag !== 'slow' && tag !== 'full') {
        throw new Error(`${path} has the tag ${tag}, but there are only slow and full`)
      }
      const untagged = /\bslow\b/.test(source) ? ['quick', 'slow'] : ['quick']
      const { name: project } = PROJECTS.find(
        ({ pattern, isForTagged }) => pattern.test(path) && (tag || !isForTagged),
      )
      return { path, tag, tiers: tag ? [tag] : untagged, project }
    })
}

/**
 * Divides the full tier into shards of similar duration, each as `{ paths, seconds }`. A shard has
 * neighbouring files, so that few projects, with the idle time at their ends, are in each. The
 * number of shards is a multiple of three.
 *
 * @param {Record<string, number>} durations seconds by path
 */
export function shards(
  files = testFiles(),
  durations = JSON.parse(readFileSync(DURATIONS, 'utf8')),
) {
  const timed = PROJECTS.flatMap(({ name, workers }) =>
    files
      .filter(({ tag, project }) => tag === 'full' && project === name)
      .map(({ path }) => ({ path, seconds: (durations[path] ?? NEW_FILE_SECONDS) / workers })),
  )
  const total = timed.reduce((sum, { seconds }) => sum + seconds, 0)
  const count = 3 * Math.ceil(total / SHARD_SECONDS_MAX / 3)
  const all = []
  for (let left = total; all.length < count && timed.length > 0; left -= all.at(-1).seconds) {
    const target = all.length === count - 1 ? Number.POSITIVE_INFINITY : left / (count - all.length)
    const shard = { paths: /** @type {string[]} */ ([]), seconds: 0 }
    do {
      const { path, seconds } = timed.shift()
      shard.paths.push(path)
      shard.seconds += seconds
    } while (timed.length > 0 && shard.seconds + timed[0].seconds / 2 <= target)
    all.push(shard)
  }
  return all
}

/**
 * Returns the numbers, from 1, of the shards that a plain `.ci/run` runs. They are evenly spaced,
 * so that each run has tests of several kinds, and all shard numbers are due within any five
 * successive commits. Each shard comes first in turn, because a slow machine omits the last ones.
 *
 * @param {number} commits how many commits lead to the one under test
 */
export function dueShards(commits, all = shards()) {
  const average = all.reduce((sum, { seconds }) => sum + seconds, 0) / all.length
  const fitting = Math.floor(BUDGET_SECONDS / average)
  const count = Math.min(all.length, Math.max(Math.ceil(all.length / 5), fitting))
  const numberOf = (at) => ((commits + Math.floor((at * all.length) / count)) % all.length) + 1
  return Array.from({ length: count }, (_, at) => numberOf(at))
}

if (process.argv[1]?.endsWith('test-plan.mjs')) {
  const [command, commits] = process.argv.slice(2)
  if (command === 'count') console.log(`${shards().length}`)
  else if (command === 'due') console.log(dueShards(Number(commits)).join(' '))
  else {
    for (const [at, { paths, seconds }] of shards().entries()) {
      console.log(`shard ${at + 1}, about ${Math.round(seconds)} s:\n  ${paths.join('\n  ')}`)
    }
  }
}

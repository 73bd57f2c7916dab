/**
 * Mutation testing of the code that decides who gets in: makes small mistakes in it, one at a time,
 * and lists those that no test notices. All mutants run in one process, each only with the tests
 * that reach it. See docs/internals/hacking.md.
 *
 *   npm run mutate                 all groups
 *   npm run mutate -- s3           one group
 *   npm run mutate -- passkeys.ts  the files whose path contains this
 */
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BaseSequencer, startVitest } from 'vitest/node'
import { withMutants } from './mutants.mjs'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const RESULTS = join(ROOT, 'coverage/mutants.json')

/**
 * Tests are named without `test/` and `.test.ts`, the fastest first: they kill most mutants before
 * slower ones run.
 */
const GROUPS = [
  {
    folder: 'src/gateway/s3',
    files: ['signature.ts', 'signature-v2.ts', 'claim.ts', 'chunked-body.ts', 'post-policy.ts'],
    tests: ['gateway/s3/signature', 'gateway/s3/signature-v2', 'gateway/s3/post-policy'],
  },
  {
    folder: 'src/gateway/s3',
    files: ['s3-api.ts', 'post-object.ts', 'object-body.ts'],
    // The parts of these files that use the signatures.
    functions: `authenticate #authenticate #limited #checkV2Allowed #findKey #keyFor #check
      isFormV2 isSignedForm claimOfForm verifyForm limited`.split(/\s+/),
    tests: ['gateway/s3/signature', 'gateway/s3/authentication'],
  },
  {
    folder: 'src/gateway/access',
    files: readdirSync(join(ROOT, 'src/gateway/access')),
    tests: [
      'gateway/access/decisions',
      'gateway/access/requests',
      'gateway/access/sessions',
      'gateway/access/connections',
      'gateway/access/guessing',
      'gateway/passkeys',
      'gateway/access',
      'gateway/stale-reads',
      'gateway/openid',
    ],
  },
]

const [wanted = ''] = process.argv.slice(2)
const mutants = []
const sources = new Map()
const tests = new Set()
for (const group of GROUPS) {
  for (const file of group.files.map((name) => `${group.folder}/${name}`)) {
    if (!file.includes(wanted)) continue
    const path = join(ROOT, file)
    sources.set(path, withMutants(file, readFileSync(path, 'utf8'), mutants, group.functions))
    for (const name of group.tests) tests.add(`test/${name}.test.ts`)
  }
}
if (sources.size === 0) {
  console.error(`no file that can be mutated has "${wanted}" in its path`)
  process.exit(2)
}

class ListedOrder extends BaseSequencer {
  sort(files) {
    return [...tests].flatMap((test) => files.filter(({ moduleId }) => moduleId.endsWith(test)))
  }
}

mkdirSync(dirname(RESULTS), { recursive: true })
rmSync(RESULTS, { force: true })
const vitest = await startVitest(
  'test',
  [],
  {
    config: false,
    root: ROOT,
    watch: false,
    include: [...tests],
    setupFiles: ['test/support/setup.ts'],
    runner: 'scripts/mutate/runner.mjs',
    env: { DPS_MUTATE_RESULTS: RESULTS },
    sequence: { sequencer: ListedOrder },
    reporters: ['dot'],
    strictTags: false,
    isolate: false,
    maxWorkers: 1,
    testTimeout: 0,
    hookTimeout: 180_000,
    silent: true,
    dangerouslyIgnoreUnhandledErrors: true,
    onUnhandledError: () => false,
  },
  { plugins: [{ name: 'mutants', enforce: 'pre', load: (id) => sources.get(join(id)) }] },
)
await vitest.close()

const { killed, reached } = JSON.parse(readFileSync(RESULTS, 'utf8'))
const short = (text) => text.replace(/\s+/g, ' ').replace(/^(.{90}).+/, '$1…')
for (const [id, { file, line, original, replacement }] of mutants.entries()) {
  if (killed.includes(id)) continue
  const change = `${short(original)} → ${short(replacement) || '(removed)'}`
  console.log(`${file}:${line}  ${change}${reached.includes(id) ? '' : '  (not reached)'}`)
}
const survivors = mutants.length - killed.length
console.log(`${mutants.length} mutants, ${killed.length} killed, ${survivors} survivors`)
// A test that fails without a mutant has set the code already.
process.exit()

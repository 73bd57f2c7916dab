/** A test's tag decides its tier, and `--tagsFilter` selects a tier. See docs/internals/hacking.md#tests. */
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { switchToShippedNode } from './scripts/executable/node.mjs'
import { DURATIONS, PROJECTS, shards, TIERS, testFiles } from './scripts/test-plan.mjs'

const { values, positionals } = parseArgs({
  options: { tagsFilter: { type: 'string' }, 'tags-filter': { type: 'string' } },
  strict: false,
})
const given = values.tagsFilter ?? values['tags-filter']
const [tier] = Object.entries(TIERS).find(([, filter]) => filter === given) ?? []
// vitest would import the other files only to skip all their tests.
const files = testFiles().filter(({ tiers }) => tier === undefined || tiers.includes(tier))

// Other programs, such as knip, read this file too.
const runsTests = /vitest(\.mjs)?$/.test(process.argv[1] ?? '') && positionals[0] !== 'list'

// Time limits only end a test that hangs. They are far above what a busy machine needs.
const common = {
  setupFiles: ['test/support/setup.ts'],
  tags: [{ name: 'slow' }, { name: 'full' }],
  // As in Node.js. Otherwise each use of a CommonJS package goes through a proxy.
  deps: { interopDefault: false },
  expect: { poll: { timeout: 60_000 } },
  testTimeout: 600_000,
  hookTimeout: 180_000,
  // Loading libp2p takes longer than most files run, so files share a process.
  isolate: false,
}

/** A search for a deliberate bug may take thousands of seeds. */
const SIMULATORS = {
  testTimeout: 3_600_000,
  hookTimeout: 600_000,
  maxConcurrency: availableParallelism(),
}

/** The files of `npm test` find no other program, even on a machine that has it. Only `ensureBuilt` does. */
const NODE_ONLY = {
  env: { PATH: '', DPS_TEST_BUILD_PATH: process.env.PATH ?? '' },
  testTimeout: 300_000,
}

const projects = [false, true]
  .flatMap((isTagged) =>
    PROJECTS.map(({ name, workers }) => ({
      ...common,
      name: isTagged ? name : `${name}:node-only`,
      include: files
        .filter(({ tag, project }) => project === name && isTagged === (tag !== undefined))
        .map(({ path }) => path),
      maxWorkers: name === 'modules' && !isTagged ? availableParallelism() + 1 : workers,
      ...(!isTagged && NODE_ONLY),
      ...(name === 'simulators' && SIMULATORS),
    })),
  )
  .filter(({ include }) => include.length > 0)

/** Takes the shards of `--shard` from the test plan, and starts long files first, so that no core idles at the end. */
class PlannedSequencer extends BaseSequencer {
  override async shard(all: TestSpecification[]) {
    const { index, count } = this.ctx.config.shard!
    const planned = shards()
    if (count !== planned.length) throw new Error(`there are ${planned.length} shards`)
    return all.filter((file) => planned[index - 1]!.paths.includes(this.#pathOf(file)))
  }

  override async sort(all: TestSpecification[]) {
    const durations: Record<string, number> = JSON.parse(readFileSync(DURATIONS, 'utf8'))
    const secondsOf = (file: TestSpecification) => durations[this.#pathOf(file)] ?? 0
    const groupOf = (file: TestSpecification) => file.project.config.sequence.groupOrder
    return (await super.sort(all)).sort(
      (a, b) => groupOf(a) - groupOf(b) || secondsOf(b) - secondsOf(a),
    )
  }

  #pathOf({ moduleId }: TestSpecification): string {
    return moduleId.slice(this.ctx.config.root.length + 1)
  }
}

const config = defineConfig({
  test: {
    // Keeps compiled sources in node_modules, which saves most of the time before the first test.
    experimental: { fsModuleCache: true },
    reporters: ['./scripts/test-summary.mjs', tier === 'quick' ? 'minimal' : 'default'],
    sequence: { sequencer: PlannedSequencer },
    coverage: {
      include: ['src/**/*.ts'],
      exclude: ['src/wire/**', 'src/index.ts', 'src/cli/main.ts'],
      reporter: ['json', 'html'],
      reportOnFailure: true,
    },
    // They run one after the other, so that each has the cores to itself.
    projects: projects.map((test, at) => ({ test: { sequence: { groupOrder: at + 1 }, ...test } })),
  },
})

// In a function, because Vite removes its compiled copy of this file only after it has loaded it.
export default async () => {
  if (runsTests && tier !== 'quick') await switchToShippedNode()
  return config
}

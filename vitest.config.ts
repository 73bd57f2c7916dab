/**
 * The path of a test file decides where it runs (docs/internals/hacking.md#tests). `npm test` runs the projects `quick:*`
 * without their slow tests, and `npm run test:full` all of `quick:*` and `full:*`.
 * Two projects have commands of their own: `npm run test:clients` needs a network,
 * and `npm run test:bugs` takes long and tests only the simulators.
 */
import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'

const tests = (folder: string) => `test/${folder}/**/*.test.ts`
/** A file with this ending is left to the full tests, although the other files of its folder are not. */
const FULL = 'test/**/*.full.test.ts'
const FULL_SIM = 'test/sim/**/*.full.test.ts'
/**
 * Test hosts add interfaces to this machine, and Chromium then aborts its requests with ERR_NETWORK_CHANGED. So no hosts
 * are made while `full:web` runs. This file makes some, and starts its browsers on them.
 */
const WEB_ON_HOSTS = 'test/web/household.test.ts'
const OWN_PROJECTS = tests('{smoke,integration,interop,web,clients,sim/bugs}')

/** Long trials with real processes. `.ci/run` skips them on a machine that is too slow for all tests. */
const LONG = { name: 'long', ...(process.env.DPS_TEST_LONG === 'off' && { skip: true }) }

/** Single tests in the projects `quick:*` that take seconds. `npm test` leaves them to `npm run test:slow`. */
const SLOW = { name: 'slow' }

// Limits of time only end a test that hangs. They are far above what a busy machine needs.
const common = {
  setupFiles: ['test/support/setup.ts'],
  tags: [LONG],
  // As in Node.js. Otherwise each use of a CommonJS package goes through a proxy.
  deps: { interopDefault: false },
  expect: { poll: { timeout: 60_000 } },
  testTimeout: 600_000,
  hookTimeout: 180_000,
}

/** The quick tests find no other program, also on a machine that has it. Only `ensureBuilt` does. */
const quick = {
  ...common,
  tags: [SLOW],
  env: { PATH: '', DPS_TEST_BUILD_PATH: process.env.PATH ?? '' },
  testTimeout: 300_000,
}

/**
 * Loading libp2p takes longer than most files run, so files share a process. There is one for each core, and one for the
 * time in which the others wait for a timer or the disk.
 */
const sharedProcesses = { isolate: false, maxWorkers: availableParallelism() + 1 }

/** These files start many programs. More than two at once would delay elections, and be no faster. */
const realProcesses = { ...sharedProcesses, maxWorkers: 2 }

const projects = [
  {
    name: 'quick:unit',
    include: ['test/**/*.test.ts'],
    exclude: [FULL, OWN_PROJECTS],
    ...quick,
    ...sharedProcesses,
  },
  { name: 'quick:smoke', include: [tests('smoke')], ...quick, ...realProcesses },
  {
    name: 'full:integration',
    include: [tests('{integration,interop}'), WEB_ON_HOSTS],
    ...common,
    ...realProcesses,
  },
  {
    name: 'full:web',
    include: [tests('web')],
    exclude: [WEB_ON_HOSTS],
    ...common,
    ...realProcesses,
  },
  {
    name: 'full:unit',
    include: [FULL],
    exclude: [FULL_SIM, OWN_PROJECTS],
    ...common,
    ...sharedProcesses,
    maxWorkers: 3,
  },
  {
    name: 'full:sim',
    include: [FULL_SIM],
    ...common,
    // Each file keeps all cores busy by itself.
    fileParallelism: false,
    isolate: false,
    // `.ci/run` gives the simulations little more than the CPU time that other tests leave.
    testTimeout: 3_600_000,
    hookTimeout: 600_000,
  },
]

/** By the value of `--mode`. */
const apart: Record<string, object[]> = {
  clients: [{ name: 'clients', include: [tests('clients')], ...common, maxWorkers: 2 }],
  bugs: [
    {
      name: 'bugs',
      include: [tests('sim/bugs')],
      ...common,
      testTimeout: 3_600_000,
      fileParallelism: false,
      maxConcurrency: availableParallelism(),
    },
  ],
}

export default defineConfig(({ mode }) => ({
  test: {
    // Keeps compiled sources in node_modules, which saves most of the time before the first test.
    experimental: { fsModuleCache: true },
    reporters: ['default', './scripts/test-summary.mjs'],
    coverage: {
      include: ['src/**/*.ts'],
      exclude: ['src/wire/**', 'src/index.ts', 'src/cli/main.ts'],
      reporter: ['json', 'html'],
      reportOnFailure: true,
    },
    // They run one after the other, so that each has the cores to itself.
    projects: (apart[mode] ?? projects).map((test, at) => ({
      test: { sequence: { groupOrder: at + 1 }, ...test },
    })),
  },
}))

import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'

const SIM = ['sim', 'scenarios', 'bugs', 'files'].map((name) => `test/sim/${name}.test.ts`)
const REAL_PROCESSES = ['test/{integration,interop}/**/*.test.ts', 'test/{package,packing}.test.ts']
const WEB = ['test/web/**/*.test.ts']

/** Whole nodes and clusters in one process, real connections and databases, and long random tests. */
const CLUSTER = [
  'test/{node,node-api,open-files,people,private-contents,put-copies,s3,s3-versions,webdav}.test.ts',
  'test/{coded-files,past,space,stale-reads,wrong-clock}.test.ts',
  'test/content/walk.test.ts',
  'test/durability/{copies-sim,sweep-stress}.test.ts',
  'test/exchange/{exchange,session}.test.ts',
  'test/gateway/{sockets,transports}.test.ts',
  'test/leveldb/*.test.ts',
  'test/metadata/{cluster,cluster-full-disk,feature-level,cluster-recover}.test.ts',
  'test/metadata/{history,page-store,replica,snapshot}.test.ts',
  'test/network/{calls,calls-hostile,discovery,quic}.test.ts',
  'test/network/{host,host-admission,host-mdns,host-reserved,host-store,host-strangers}.test.ts',
  'test/raft/{level-log-store,libp2p-transport,runner-crash,transport-bulk}.test.ts',
  'test/raft/log-{crash,crash-points,damage,power}.test.ts',
  'test/store/{chunk-log,crash,disks,full-disk,level-store}.test.ts',
  'test/support/linearizability/checker.test.ts',
]

const common = {
  setupFiles: ['test/support/setup.ts'],
  // A busy machine may need longer than the default of one second.
  expect: { poll: { timeout: 15_000 } },
}

/** Loading libp2p takes longer than most files run. So files share a process, one for each core. */
const sharedProcesses = { isolate: false, maxWorkers: '100%' }

// The projects run one after the other, so that each has the cores to itself.
export default defineConfig({
  test: {
    // Keeps compiled sources in node_modules, which saves most of the time before the first test.
    experimental: { fsModuleCache: true },
    reporters: process.env.DPS_TEST_REPORT
      ? ['default', ['json', { outputFile: process.env.DPS_TEST_REPORT }]]
      : ['default'],
    coverage: {
      include: ['src/**/*.ts'],
      exclude: ['src/wire/**', 'src/index.ts', 'src/cli/main.ts'],
      reporter: ['json', 'html'],
      reportOnFailure: true,
    },
    projects: [
      {
        test: {
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: [...REAL_PROCESSES, ...SIM, ...CLUSTER, ...WEB],
          ...common,
          ...sharedProcesses,
          testTimeout: 30_000,
          hookTimeout: 30_000,
        },
      },
      {
        test: {
          name: 'cluster',
          include: CLUSTER,
          ...common,
          ...sharedProcesses,
          // They wait for disks and timers half of the time.
          maxWorkers: 2 * availableParallelism(),
          testTimeout: 120_000,
          hookTimeout: 60_000,
          sequence: { groupOrder: 1 },
        },
      },
      {
        test: {
          name: 'integration',
          include: REAL_PROCESSES,
          ...common,
          // These files wait for processes most of the time. More than two at once would delay elections.
          maxWorkers: 2,
          testTimeout: 300_000,
          hookTimeout: 120_000,
          sequence: { groupOrder: 2 },
        },
      },
      {
        test: {
          name: 'web',
          include: WEB,
          ...common,
          maxWorkers: 2,
          testTimeout: 300_000,
          hookTimeout: 120_000,
          sequence: { groupOrder: 3 },
        },
      },
      {
        test: {
          name: 'sim',
          include: SIM,
          ...common,
          // Each file keeps all cores busy by itself.
          fileParallelism: false,
          maxConcurrency: 2,
          testTimeout: 600_000,
          sequence: { groupOrder: 4 },
        },
      },
    ],
  },
})

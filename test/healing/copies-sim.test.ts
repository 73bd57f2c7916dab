// @module-tag full
/**
 * Random clusters with the real planner and commands, and a simulated disk for each node. Nodes are
 * permanently lost, go offline and return, join, are drained, and get new disks, while files are
 * put and removed. After each step, a checker that knows only the disks compares them with what the
 * cluster promises.
 */
import { expect, test } from 'vitest'
import { type Bug, CopiesSimulation } from './copies-simulation.js'

/** For longer runs: `DPS_SIM_SEEDS=1000 npx vitest run test/healing/copies-sim.test.ts` */
const SEEDS = Number(process.env.DPS_SIM_SEEDS ?? 50)
/** All bugs below are found in fewer. */
const BUG_SEEDS = 100
const TIMEOUT_MS = 600_000

test(
  'copies: no guarantee is violated in random clusters',
  () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      expect(new CopiesSimulation(seed).run(), `seed ${seed}`).toBeUndefined()
    }
  },
  TIMEOUT_MS,
)

const BUGS: Record<Bug, string> = {
  releasesEarly: 'a former holder frees its bytes before the new ones have confirmed',
  confirmsEarly: 'a holder confirms before it has the bytes',
  countsPending: 'pending copies count as copies',
  countsSilent: 'copies on offline nodes are counted',
  forgetsLosses: "a node whose disk was replaced doesn't report its losses",
  neverReplaces: 'permanently lost nodes are never replaced',
  drainsAtOnce: 'a drained node frees its files at once',
  trustsSilentNodes: 'a drained node is released although the other holders are silent',
}

test.each(Object.entries(BUGS) as [Bug, string][])(
  'copies: the simulation finds a deliberate bug, %s: %s',
  (bug) => {
    for (let seed = 1; seed <= BUG_SEEDS; seed++) {
      if (new CopiesSimulation(seed, bug).run() !== undefined) return
    }
    expect.unreachable(`not found in ${BUG_SEEDS} seeds`)
  },
  TIMEOUT_MS,
)

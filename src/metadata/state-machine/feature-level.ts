/**
 * The feature level of a cluster, which determines the commands that all its members support.
 *
 * Members may run different versions of dps-node, and a member has to stop when it encounters a
 * command that it doesn't know. A new command may therefore enter the log only once all members
 * support it. The level in the state is raised to the lowest level of the members
 * (`cluster/level-raiser.ts`), and never decreases.
 */

import { DpsError } from '../../base/index.js'
import type { SnapshotMeta } from '../../raft/index.js'
import * as wire from '../../wire/state/messages.js'
import { defineCommand } from './command.js'
import { keyOf, PREFIX } from './keys.js'
import { recordCodec } from './state-codec.js'
import type { Getter } from './view.js'

interface Release {
  /** Version number of the dps-node release. */
  name: string
  /** Tags of the commands that this release introduced. */
  commands: readonly number[]
  /**
   * Highest supported version of each command, keyed by tag, for commands with a version above 1.
   */
  versions: Readonly<Record<number, number>>
}

/**
 * The commands and versions that each release added, starting at level 1. The entry of a published
 * release never changes, because programs of that release advertise its level. The first addition
 * after a release must therefore start a new entry and raise `FEATURE_LEVEL`. A test checks both.
 */
export const RELEASES: Release[] = [
  {
    name: '0.2.0',
    commands: [
      1, 2, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 44, 45, 50, 51, 52,
      53, 54, 55, 56, 57, 58, 59, 60, 61, 62, 63, 64, 65, 66, 67, 68, 69, 70, 71, 72, 73, 90, 91,
      92, 93, 94, 95, 96, 97, 98, 99, 100, 101, 102, 120, 121, 122, 123, 124, 125, 126, 127, 128,
      140, 141, 142, 143, 144, 145, 146, 160, 161, 164, 166, 167, 168, 169, 180, 181, 200, 201, 202,
      203, 210, 211, 212, 220, 221, 222, 223, 224, 225, 229, 230, 231, 232, 233, 234, 240, 245, 246,
      250,
    ],
    versions: {},
  },
  {
    name: '0.3.0',
    commands: [37, 38],
    versions: { 91: 2, 140: 2, 160: 2, 220: 2, 223: 2, 224: 2 },
  },
  { name: '0.4.0', commands: [147], versions: { 50: 2, 140: 3, 142: 2, 160: 3 } },
  {
    name: '0.5.0',
    commands: [129, 251, 252],
    versions: { 50: 3, 53: 2, 59: 2, 140: 4, 166: 2, 167: 2 },
  },
  {
    name: '0.6.0',
    commands: [],
    versions: { 52: 2, 59: 3, 62: 2, 64: 2, 73: 2, 122: 2, 142: 3, 160: 4, 166: 3, 251: 2 },
  },
]

/** The feature level of a new cluster, which every program supports. */
export const FIRST_LEVEL = 1

/**
 * The lowest feature level at which this program writes. A drive below it serves reads, and runs
 * only the commands in `commands/at-every-level.ts` until its level is raised. Other code
 * therefore needs no fallback for a lower level, and at most waits for this one.
 */
export const WRITABLE_LEVEL = 4

/** Returns the highest feature level that this program supports. */
export function programLevel(): number {
  return RELEASES.length
}

/**
 * Returns the feature level that all members must support before this command may enter the log.
 */
export function requiredLevel({ tag, version }: { tag: number; version: number }): number {
  const release = RELEASES.findIndex(
    ({ commands, versions }) => version <= (versions[tag] ?? (commands.includes(tag) ? 1 : 0)),
  )
  return release === -1 ? programLevel() : FIRST_LEVEL + release
}

export const LEVEL_KEY = keyOf(PREFIX.meta, 'level')
const LEVEL = recordCodec('the feature level', wire.Counter)

/** Returns the feature level recorded in the state, which all members of the cluster support. */
export function readFeatureLevel(view: Getter): number {
  const value = view.get(LEVEL_KEY)
  return value === undefined ? FIRST_LEVEL : value.record(LEVEL)
}

/**
 * Returns the highest feature level at which this node may propose commands. A single-node cluster
 * that accepts writes may use everything that its program supports.
 *
 * @param replica the open replica. Without one, only the first level is usable
 */
export function usableFeatureLevel(
  replica: { machine: Getter & { mark: SnapshotMeta } } | undefined,
): number {
  if (replica === undefined) return FIRST_LEVEL
  const { voters, learners } = replica.machine.mark.configuration
  const level = readFeatureLevel(replica.machine)
  return level >= WRITABLE_LEVEL && voters.length + learners.length === 1 ? programLevel() : level
}

/**
 * Checks that this program supports a feature level.
 *
 * @throws UNIMPLEMENTED if the level belongs to a newer program
 */
export function checkKnownLevel(level: number): void {
  if (level <= programLevel()) return
  throw new DpsError(
    'UNIMPLEMENTED',
    `the cluster uses feature level ${level}, but this node only supports level ${programLevel()}`,
    {
      hint: 'the other members run a newer version of dps-node, so update this node; see docs/how-to/update.md',
    },
  )
}

export const raiseLevel = defineCommand({
  type: 'raiseLevel',
  tag: 36,
  request: wire.RaiseLevel,
  audit: null,
  apply: ({ view }, { level }) => {
    checkKnownLevel(level)
    if (level > readFeatureLevel(view)) view.putRecord(LEVEL_KEY, level, LEVEL)
    return {}
  },
})

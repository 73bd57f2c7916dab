/**
 * The feature level of a cluster: which commands all of its members know.
 *
 * Members may run different versions of dps-node, and a member must stop at a command that it doesn't know. So a
 * new command may enter the log only when all members know it. The leader asks the members for their level, and
 * raises the level in the state to the lowest of them (`cluster/upkeep.ts`). It never goes back.
 */
import { DpsError } from '../../base/index.js'
import type { SnapshotMeta } from '../../raft/index.js'
import { decodeLevel, encodeLevel } from './codec.js'
import { defineCommand } from './command.js'
import { COMMAND_NUMBERS } from './command-numbers.js'
import { keyOf, PREFIX } from './keys.js'
import type { Getter } from './view.js'

interface Release {
  /** Numbers of commands that were new in this release. */
  commands: readonly number[]
  /** Highest versions, by the number of the command, if the release knows more than version 1. */
  versions: Readonly<Record<number, number>>
}

/**
 * What the program knew at each release. An entry never changes. Commands and versions that are not listed here
 * belong to the level {@link FEATURE_LEVEL}, so a new command needs no entry before the next release.
 */
const RELEASES: readonly Release[] = [
  {
    commands: [
      1, 2, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 50, 51, 52, 53, 54, 55,
      56, 57, 58, 59, 60, 61, 62, 63, 64, 65, 66, 90, 91, 92, 93, 94, 95, 96, 97, 98, 99, 120, 121,
      122, 123, 124, 125, 126, 127,
    ],
    versions: { 50: 4, 52: 2, 53: 2, 62: 2, 94: 2 },
  },
]

/** The level of this program. Programs from before there were levels have level 0. */
export const FEATURE_LEVEL = RELEASES.length

/** The level that all members must have before this command may enter the log. */
export function requiredLevel({ tag, version }: { tag: number; version: number }): number {
  // The leader proposes it only when all members know it.
  if (tag === COMMAND_NUMBERS.raiseLevel) return 0
  const level = RELEASES.findIndex(
    ({ commands, versions }) => version <= (versions[tag] ?? (commands.includes(tag) ? 1 : 0)),
  )
  return level === -1 ? FEATURE_LEVEL : level
}

export const LEVEL_KEY = keyOf(PREFIX.meta, 'level')

/** The level that all members of the cluster have. */
export function readFeatureLevel(view: Getter): number {
  const value = view.get(LEVEL_KEY)
  return value === undefined ? 0 : decodeLevel(value.bytes)
}

/**
 * The level of commands that this node may propose. A cluster of one may use everything that its program knows.
 *
 * @param replica without one, nothing new may be proposed
 */
export function usableFeatureLevel(
  replica: { machine: Getter & { mark: SnapshotMeta } } | undefined,
): number {
  if (replica === undefined) return 0
  const { voters, learners } = replica.machine.mark.configuration
  return voters.length + learners.length === 1 ? FEATURE_LEVEL : readFeatureLevel(replica.machine)
}

/** @throws UNIMPLEMENTED for the level of a newer program */
export function checkKnownLevel(level: number): void {
  if (level <= FEATURE_LEVEL) return
  throw new DpsError(
    'UNIMPLEMENTED',
    `the cluster has feature level ${level}, not ${FEATURE_LEVEL}`,
    {
      hint: 'the other members run a newer dps-node: update this one',
    },
  )
}

export interface RaiseLevel {
  type: 'raiseLevel'
  level: number
}

export const raiseLevel = defineCommand<RaiseLevel, object>({
  type: 'raiseLevel',
  tag: COMMAND_NUMBERS.raiseLevel,
  encode: ({ level }) => encodeLevel(level),
  decode: (bytes) => ({ type: 'raiseLevel', level: decodeLevel(bytes) }),
  apply: ({ view }, { level }) => {
    checkKnownLevel(level)
    if (level > readFeatureLevel(view)) view.put(LEVEL_KEY, encodeLevel(level))
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})

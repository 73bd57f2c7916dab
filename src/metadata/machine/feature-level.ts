/**
 * The feature level of a cluster: which commands all of its members know.
 *
 * Members may run different versions of dps-node, and a member must stop at a command that it doesn't know. So a
 * new command may enter the log only when all members know it. The leader asks the members for their level, and
 * raises the level in the state to the lowest of them (`cluster/upkeep.ts`). It never goes back.
 */

import { DpsError } from '../../base/index.js'
import type { SnapshotMeta } from '../../raft/index.js'
import * as wire from '../../wire/state/messages.js'
import { defineCommand } from './command.js'
import { keyOf, PREFIX } from './keys.js'
import { recordCodec } from './state-codec.js'
import type { Getter } from './view.js'

interface Release {
  /** The version of dps-node. */
  name: string
  /** Numbers of commands that were new in this release. */
  commands: readonly number[]
  /** Highest versions, by the number of the command, if the release knows more than version 1. */
  versions: Readonly<Record<number, number>>
}

/**
 * What each release has added, from level 1 on. The entry of a published release never changes, because its programs
 * claim that level. So the first addition after a release begins a new entry, and raises `FEATURE_LEVEL`. A test checks both.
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
]

/** The level of a new cluster. Every program has it. */
export const FIRST_LEVEL = 1

/** The level of this program. */
export function programLevel(): number {
  return RELEASES.length
}

/** The level that all members must have before this command may enter the log. */
export function requiredLevel({ tag, version }: { tag: number; version: number }): number {
  const release = RELEASES.findIndex(
    ({ commands, versions }) => version <= (versions[tag] ?? (commands.includes(tag) ? 1 : 0)),
  )
  return release === -1 ? programLevel() : FIRST_LEVEL + release
}

const LEVEL_KEY = keyOf(PREFIX.meta, 'level')
const LEVEL = recordCodec('the feature level', wire.Counter)

/** The level that all members of the cluster have. */
export function readFeatureLevel(view: Getter): number {
  const value = view.get(LEVEL_KEY)
  return value === undefined ? FIRST_LEVEL : value.record(LEVEL)
}

/**
 * The level of commands that this node may propose. A cluster of one may use everything that its program knows.
 *
 * @param replica without one, nothing new may be proposed
 */
export function usableFeatureLevel(
  replica: { machine: Getter & { mark: SnapshotMeta } } | undefined,
): number {
  if (replica === undefined) return FIRST_LEVEL
  const { voters, learners } = replica.machine.mark.configuration
  return voters.length + learners.length === 1 ? programLevel() : readFeatureLevel(replica.machine)
}

/** @throws UNIMPLEMENTED for the level of a newer program */
export function checkKnownLevel(level: number): void {
  if (level <= programLevel()) return
  throw new DpsError(
    'UNIMPLEMENTED',
    `the cluster has feature level ${level}, not ${programLevel()}`,
    {
      hint: 'the other members run a newer dps-node: update this one; see docs/how-to/update.md',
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

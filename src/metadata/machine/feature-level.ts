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
  /** Numbers of commands that were new in this release. */
  commands: readonly number[]
  /** Highest versions, by the number of the command, if the release knows more than version 1. */
  versions: Readonly<Record<number, number>>
}

/**
 * What the program knew at each release, from level 1 on. An entry never changes. Commands and versions that are not
 * listed here belong to {@link programLevel}, so a new command needs no entry before the next release.
 */
export const RELEASES: Release[] = []

/** The level of a new cluster. Every program has it. */
export const FIRST_LEVEL = 1

/** The level of this program. */
export function programLevel(): number {
  return FIRST_LEVEL + RELEASES.length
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
      hint: 'the other members run a newer dps-node: update this one',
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

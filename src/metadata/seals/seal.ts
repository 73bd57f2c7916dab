/**
 * The record of the latest seal, which holds the fields of its block and the voters' signatures.
 */

import { randomBytes } from 'node:crypto'
import { majorityOf } from '../../base/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import { formatBlock, type PageName } from '../../signed-history/index.js'
import * as wire from '../../wire/state/messages.js'
import type { SealRecord } from '../../wire/state/types.js'
import { type Getter, keyOf, PREFIX, recordCodec } from '../state-machine/index.js'

export const SECRET_BYTES = 8

/** The wire tag of the `seal` command. */
export const SEAL_TAG = 120

export const SEAL_KEY = keyOf(PREFIX.meta, 'seal')

/** Creates a `seal` command, which makes the members seal the current state. */
export function newSeal() {
  return { type: 'seal' as const, secret: new Uint8Array(randomBytes(SECRET_BYTES)) }
}

/** Returns the record of the latest seal, or undefined if no state has been sealed yet. */
export function readSeal(view: Getter): SealRecord | undefined {
  return view.get(SEAL_KEY)?.record(SEALS)
}

/**
 * Returns the root that a majority of the voters have signed, or undefined if there is no majority
 * yet.
 */
export function agreedRoot({ block, signatures }: SealRecord): PageName | undefined {
  const needed = majorityOf(block.voters.length)
  return signatures.find(
    ({ root }) => signatures.filter((other) => other.root === root).length >= needed,
  )?.root
}

/** Returns the sorted peer ids of the given members. */
export function peersOf(members: readonly NodeId[]): string[] {
  return members.map(peerOf).sort()
}

/**
 * Returns the canonical text of a seal's block with the given root. This is the text that voters
 * sign.
 */
export function blockText({ block }: SealRecord, root: PageName): string {
  return formatBlock({ ...block, root })
}

export const SEALS = recordCodec('the seal', wire.SealRecord)

/** The latest seal: the contents of its block, and the signatures of the voters. */

import { randomBytes } from 'node:crypto'
import { majorityOf } from '../../base/index.js'
import { formatBlock, type PageName } from '../../chain/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import * as wire from '../../wire/state/messages.js'
import type { SealRecord } from '../../wire/state/types.js'
import { type Getter, keyOf, PREFIX, recordCodec } from '../machine/index.js'

export const SECRET_BYTES = 8

/** The tag of the command `seal`. */
export const SEAL_TAG = 120

export const SEAL_KEY = keyOf(PREFIX.meta, 'seal')

/** The command with which the members seal the current state. */
export function newSeal() {
  return { type: 'seal' as const, secret: new Uint8Array(randomBytes(SECRET_BYTES)) }
}

/** Undefined until the first state is sealed. */
export function readSeal(view: Getter): SealRecord | undefined {
  return view.get(SEAL_KEY)?.record(SEALS)
}

/** The root that more than half of the voters have signed. */
export function agreedRoot({ block, signatures }: SealRecord): PageName | undefined {
  const needed = majorityOf(block.voters.length)
  return signatures.find(
    ({ root }) => signatures.filter((other) => other.root === root).length >= needed,
  )?.root
}

/** The peer ids of these members, sorted. */
export function peersOf(members: readonly NodeId[]): string[] {
  return members.map(peerOf).sort()
}

export function blockText({ block }: SealRecord, root: PageName): string {
  return formatBlock({ ...block, root })
}

export const SEALS = recordCodec('the seal', wire.SealRecord)

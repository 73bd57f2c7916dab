/**
 * Records each device's last contact and sync status, and defines the command that updates them.
 * This module is pure.
 */

import * as wire from '../../wire/state/messages.js'
import type { DeviceRecord } from '../../wire/state/types.js'
import { readNode } from '../members/index.js'
import {
  defineCommand,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
} from '../state-machine/index.js'
import { removeQuestionsIf } from './questions.js'
import { readToken } from './records.js'
import { isRevoked } from './rights.js'

export const DEVICE_RECORDS = recordCodec('a device', wire.DeviceRecord)

/**
 * Allowed delay, in milliseconds, between sending and applying a `noteDevice` command. Contact
 * times are derived from the time of arrival, so they can be off by this much.
 */
const LATENCY_MS = 5_000
const NODE_MARK = 'node '

/**
 * Returns the pseudo device id under which a node reports the folders that it syncs itself. It
 * cannot collide with a token id.
 */
export function nodeAsDevice(peerId: string): string {
  return NODE_MARK + peerId
}

/** Returns the state key of a device's status record. */
export function deviceKey(id: string): KeyText {
  return keyOf(PREFIX.devices, id)
}

/** Returns a device's last reported status, or undefined if it has no record. */
export function readDevice(state: Getter, id: string): DeviceRecord | undefined {
  return state.get(deviceKey(id))?.record(DEVICE_RECORDS)
}

/**
 * Returns the name of a device or node and the user that it belongs to, or undefined if it was
 * removed. The user is '' for the owner.
 */
export function computerWithId(
  state: Getter,
  id: string,
): { name: string; user: string } | undefined {
  if (id.startsWith(NODE_MARK)) {
    const node = readNode(state, id.slice(NODE_MARK.length))
    return node && node.state !== 'removed'
      ? { name: node.name || node.peerId, user: '' }
      : undefined
  }
  const token = readToken(state, id)
  const works = token?.device === 'joined' && !isRevoked(state, { kind: 'token', id, version: 0 })
  return works ? { name: token.label, user: token.user } : undefined
}

/**
 * Checks whether the sync pair for this drive folder is waiting for the user to answer a question.
 */
export function isAsking(record: Pick<DeviceRecord, 'pairs'> | undefined, path: string): boolean {
  return record?.pairs.some((pair) => pair.path === path && pair.state === 'asking') ?? false
}

/**
 * Records a device's last contact and the status of its sync pairs. Reports from removed devices,
 * and reports older than the stored one, are ignored.
 */
export const noteDevice = defineCommand({
  type: 'noteDevice',
  tag: 231,
  request: wire.NoteDevice,
  audit: null,
  apply: ({ view, timeMs }, { id, agoMs, pairs, ...noted }) => {
    const computer = computerWithId(view, id)
    const before = readDevice(view, id)
    const contactAtMs = Math.max(0, timeMs - agoMs)
    const { contactAtMs: savedMs = 0 } = before ?? {}
    // A stored time in the future comes from a wrong clock, so it must not block updates.
    const isOutdated = savedMs > contactAtMs + LATENCY_MS && savedMs <= timeMs
    if (computer === undefined || isOutdated) return {}
    const programVersion = noted.programVersion || before?.programVersion
    const record = {
      contactAtMs,
      notedAtMs: timeMs,
      pairs,
      ...(programVersion && { programVersion }),
    }
    view.putRecord(deviceKey(id), record, DEVICE_RECORDS)
    removeQuestionsIf(
      view,
      computer.user,
      ({ asker, choice, path }) =>
        asker === id && !choice && isAsking(before, path) && !isAsking({ pairs }, path),
    )
    return {}
  },
})

/** The last contact and the trouble of each device, and the command that notes them. Pure. */

import * as wire from '../../wire/state/messages.js'
import type { DeviceRecord } from '../../wire/state/types.js'
import {
  defineCommand,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
} from '../machine/index.js'
import { readNode } from '../members/index.js'
import { removeQuestionsIf } from './questions.js'
import { readToken } from './records.js'
import { hasEnded } from './rights.js'

export const DEVICE_RECORDS = recordCodec('a device', wire.DeviceRecord)

/** A contact is dated by the arrival of its command, which may take this long. */
const LATENCY_MS = 5_000
const NODE_MARK = 'node '

/** The id under which a node reports the pairs that it syncs itself. No token has such an id. */
export function nodeAsDevice(peerId: string): string {
  return NODE_MARK + peerId
}

export function deviceKey(id: string): KeyText {
  return keyOf(PREFIX.devices, id)
}

export function readDevice(state: Getter, id: string): DeviceRecord | undefined {
  return state.get(deviceKey(id))?.record(DEVICE_RECORDS)
}

/** The name of a device or node, and its user ('' for the owner). Undefined if it was removed. */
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
  const works = token?.device === 'joined' && !hasEnded(state, { kind: 'token', id, version: 0 })
  return works ? { name: token.label, user: token.user } : undefined
}

/** Whether the pair with this folder in the drive waits for an answer. */
export function isAsking(record: Pick<DeviceRecord, 'pairs'> | undefined, path: string): boolean {
  return record?.pairs.some((pair) => pair.path === path && pair.state === 'asking') ?? false
}

/** Ignores a device that was removed, and a contact that is older than the one in the record. */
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
    // A date in the future is from a wrong clock.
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

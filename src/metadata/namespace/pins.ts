/**
 * Pins that belong to the cluster: published files and folders that it keeps with a policy, whether they have a path
 * or not. Such a pin is a reference to the content, like an entry of the namespace.
 */
import type { AbortOptions } from '../../base/index.js'
import type { FileId } from '../contents/index.js'
import {
  checkLayout,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordCodec,
  rangeOf,
  readRecord,
  textBytesMax,
  type View,
} from '../machine/index.js'

export interface ClusterPin {
  policy: string
  /** For people. May be empty. */
  name: string
  sizeBytes: number
  isFolder: boolean
  pinnedAtMs: number
}

const LAYOUT = 1
const FOLDER = 1

export const PINS: RecordCodec<ClusterPin> = {
  encode: ({ policy, name, sizeBytes, isFolder, pinnedAtMs }, into) => {
    into.u8(LAYOUT)
    into.u8(isFolder ? FOLDER : 0)
    into.u64(sizeBytes)
    into.u64(pinnedAtMs)
    into.text(policy)
    into.text(name)
  },
  decode: (bytes) =>
    readRecord('pin', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const isFolder = from.u8() === FOLDER
      const [sizeBytes, pinnedAtMs] = [from.u64(), from.u64()]
      return { isFolder, sizeBytes, pinnedAtMs, policy: from.text(), name: from.text() }
    }),
  bytesMax: ({ policy, name }) => 18 + textBytesMax(policy) + textBytesMax(name),
}

export function pinKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.pins, fileId)
}

/** The cluster's pin of a content, if there is one. */
export function clusterPinOf(state: Getter, fileId: FileId): ClusterPin | undefined {
  return state.get(pinKey(fileId))?.record(PINS)
}

export async function* clusterPins(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<ClusterPin & { fileId: FileId }> {
  for await (const rows of view.range(rangeOf(PREFIX.pins), options)) {
    for (const [key, value] of rows) {
      yield { ...PINS.decode(value), fileId: key.slice(PREFIX.pins.length) }
    }
  }
}

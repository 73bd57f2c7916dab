/**
 * Pins that belong to the cluster: published files and folders that it keeps with a policy, whether they have a path
 * or not. Such a pin is a reference to the content, like an entry of the namespace.
 */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ClusterPin } from '../../wire/state/types.js'
import type { FileId } from '../contents/index.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  recordCodec,
  type View,
} from '../machine/index.js'

export const PINS = recordCodec('a pin', wire.ClusterPin)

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

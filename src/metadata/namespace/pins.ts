/**
 * Cluster pins: published files and folders that the cluster stores under a policy, whether or not
 * they have a path. Like a namespace entry, a pin holds a reference to the content.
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
} from '../state-machine/index.js'

export const PINS = recordCodec('a pin', wire.ClusterPin)

/** Returns the state key of the cluster pin for a file id. */
export function pinKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.pins, fileId)
}

/** Returns the cluster pin for a file id, or undefined if it is not pinned. */
export function clusterPinOf(state: Getter, fileId: FileId): ClusterPin | undefined {
  return state.get(pinKey(fileId))?.record(PINS)
}

/** Yields all cluster pins, each with the file id that it pins. */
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

/**
 * Codecs for content and extent records. Their fields are documented in
 * `protos/dps/state/v1/contents.proto`.
 */

import * as wire from '../../wire/state/messages.js'
import { recordCodec } from '../state-machine/index.js'

export const CONTENTS = recordCodec('a content record', wire.ContentRecord)

export const SEGMENTS = recordCodec('segments', wire.SegmentPage)

export const EXTENTS = recordCodec('an extent', wire.ExtentRecord)

/** Codec for the counter that holds the next unused extent number. */
export const NEXT_EXTENT = recordCodec('the next extent', wire.Counter)

export const OPEN_EXTENTS = recordCodec('the open extents', wire.Numbers)

export const POLICIES = recordCodec('a policy', wire.Policy)

export const POLICY_USES = recordCodec('the uses of a policy', wire.Counter)

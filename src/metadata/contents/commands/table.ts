/** The commands that change extents and their holders. */
import { claimContents } from './claim-contents.js'
import { claimSlices } from './claim-slices.js'
import { confirmExtents } from './confirm-extents.js'
import { placeExtents } from './place-extents.js'
import { removePolicy, setPolicy } from './policies.js'
import { setContentHash } from './set-content-hash.js'
import { unconfirmExtents } from './unconfirm-extents.js'

export const CONTENT_COMMANDS = [
  confirmExtents,
  placeExtents,
  setContentHash,
  unconfirmExtents,
  claimContents,
  claimSlices,
  setPolicy,
  removePolicy,
] as const

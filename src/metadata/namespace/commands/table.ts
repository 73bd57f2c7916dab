/**
 * The table of namespace commands. The namespace is the directory tree that maps paths to file
 * content.
 */
import { setAttributes } from './attributes.js'
import { bringBack } from './bring-back.js'
import { copy } from './copy.js'
import { expire, setExpiry } from './expiry.js'
import { setFileHashes } from './file-hashes.js'
import { firstMarker, stackMarker } from './markers.js'
import { mkdir } from './mkdir.js'
import { describeObject } from './objects.js'
import { dropVersions, setFolderWindow, setUndoWindow } from './past-versions.js'
import { pinContent, unpinContent } from './pins.js'
import { applyPolicy, inheritPolicy } from './policies.js'
import { setPublicAccess } from './public-access.js'
import { purge } from './purge.js'
import { put } from './put.js'
import { countAsUpload, setQuota } from './quotas.js'
import { prune, remove } from './remove.js'
import { removeVersion } from './remove-version.js'
import { rename } from './rename.js'
import { restore } from './restore.js'
import { settleConflict } from './settle-conflict.js'
import { thinVersions } from './thinning.js'
import { closeTransactions, openTransaction, renewTransaction } from './transactions.js'
import { setUserAttribute } from './user-attributes.js'
import { addSegments, rewriteContent, rewriteExtent } from './written.js'

export const NAMESPACE_COMMANDS = [
  put,
  mkdir,
  rename,
  remove,
  prune,
  openTransaction,
  renewTransaction,
  closeTransactions,
  setAttributes,
  copy,
  restore,
  dropVersions,
  thinVersions,
  setUndoWindow,
  setFolderWindow,
  applyPolicy,
  inheritPolicy,
  setExpiry,
  expire,
  describeObject,
  removeVersion,
  stackMarker,
  firstMarker,
  setUserAttribute,
  pinContent,
  unpinContent,
  setQuota,
  countAsUpload,
  setPublicAccess,
  addSegments,
  rewriteExtent,
  rewriteContent,
  bringBack,
  purge,
  settleConflict,
  setFileHashes,
] as const

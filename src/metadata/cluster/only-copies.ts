/** Finds the files that the cluster can't read any more if one node leaves. */
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  coldParts,
  contentsPlacedOn,
  copiesCount,
  type FileId,
  hasColdContents,
  isSlice,
} from '../contents/index.js'
import { KeptFiles } from '../history/index.js'
import type { Getter, View } from '../machine/index.js'
import { readNode } from '../members/index.js'
import { clusterPins } from '../namespace/index.js'
import { folderVaultsOf } from '../vaults/index.js'

export interface OnlyCopies {
  /** The number of current files, past versions and pins. */
  onlyCopies: number
  /** The names of the first {@link NAMED_MAX}, current files first: `/a`, `/a (earlier version)`, or a CID. */
  names: string[]
}

/** The number of names that fit into one line of a message. */
export const EXAMPLES = 5
const NAMED_MAX = 1000
const SUFFIXES = { file: '', version: ' (earlier version)', removed: ' (in the trash)', pin: '' }

/**
 * Includes the cold files in vaults that are folders of the node. Reads all entries and past versions, unless there is no
 * such file and the other members have all contents of the node.
 */
export async function onlyCopiesOf(
  view: View,
  peerId: string,
  options: AbortOptions = {},
): Promise<OnlyCopies> {
  const vaults = folderVaultsOf(view, peerId).filter((name) => hasColdContents(view, name))
  if (vaults.length === 0 && !(await hasOnlyCopy(view, peerId, options)))
    return { onlyCopies: 0, names: [] }
  const needsNode = (fileId: FileId) =>
    isOnlyCopy(view, peerId, fileId) ||
    (vaults.length > 0 && coldParts(view, fileId).some(({ vault }) => vaults.includes(vault)))
  const [current, others]: [string[], string[]] = [[], []]
  let onlyCopies = 0
  const add = (names: string[], name: string) => {
    onlyCopies++
    if (names.length < NAMED_MAX) names.push(name)
  }
  for await (const page of (await KeptFiles.read(view, options)).all()) {
    for (const { fileId, kind, names, path } of page) {
      if (names.length > 0 && needsNode(fileId))
        add(kind === 'file' ? current : others, path + SUFFIXES[kind])
    }
  }
  for await (const { fileId } of clusterPins(view, options)) {
    if (needsNode(fileId)) add(others, formatCid(cidOfBytes(fileId)))
  }
  return { onlyCopies, names: [...current, ...others].slice(0, NAMED_MAX) }
}

async function hasOnlyCopy(view: View, peerId: string, options: AbortOptions): Promise<boolean> {
  for await (const page of contentsPlacedOn(view, peerId, options)) {
    if (page.some((fileId) => !isSlice(view, fileId) && isOnlyCopy(view, peerId, fileId)))
      return true
  }
  return false
}

/**
 * Whether a file can be read with the node and not without it: from all members, or from those that are online now.
 * Extents still name former members as holders, but their bytes don't count.
 */
export function isOnlyCopy(state: Getter, peerId: string, fileId: FileId): boolean {
  // Nodes have no record before the cluster has its own.
  const stateOf = (each: string) => readNode(state, each)?.state ?? 'online'
  const isMember = (each: string) => each === peerId || stateOf(each) !== 'removed'
  const isOnline = (each: string) => stateOf(each) !== 'removed' && stateOf(each) !== 'offline'
  return [isMember, isOnline].some(
    (counts) =>
      copiesCount(state, fileId, (each) => each !== peerId && counts(each)) === 0 &&
      copiesCount(state, fileId, counts) > 0,
  )
}

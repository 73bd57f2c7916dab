/** Finds the files that the cluster can't read any more if one node leaves. */
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  coldParts,
  coldVaultOf,
  contentsPlacedOn,
  copiesCount,
  type FileId,
  firstStoredAs,
  hasColdContents,
  isSlice,
} from '../contents/index.js'
import { type KeptFile, KeptFiles } from '../history/index.js'
import type { Getter, View } from '../machine/index.js'
import { readNode } from '../members/index.js'
import { clusterPins, ROOT_DIRECTORY } from '../namespace/index.js'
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
 *
 * @param options.disks the peer ids of the node's disk members, if they leave with it
 */
export async function onlyCopiesOf(
  view: View,
  peerId: string,
  { disks = [], ...options }: AbortOptions & { disks?: readonly string[] } = {},
): Promise<OnlyCopies> {
  const vaults = folderVaultsOf(view, peerId).filter((name) => hasColdContents(view, name))
  if (vaults.length + disks.length === 0 && !(await hasOnlyCopy(view, peerId, options)))
    return { onlyCopies: 0, names: [] }
  const needsNode = (fileId: FileId) =>
    isOnlyCopy(view, [peerId, ...disks], fileId) ||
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

/** The current files for which a condition holds. `paths` has the first {@link EXAMPLES}. Reads all entries. */
export async function countFiles(
  view: View,
  isCounted: (file: KeptFile) => boolean,
  options: AbortOptions = {},
): Promise<{ count: number; paths: string[] }> {
  const found = { count: 0, paths: [] as string[] }
  for await (const page of KeptFiles.current(view, ROOT_DIRECTORY, options)) {
    for (const file of page)
      if (isCounted(file) && found.count++ < EXAMPLES) found.paths.push(file.path)
  }
  return found
}

/** Counts the current files that can't be read from these members alone. Cold files don't count. Reads all entries. */
export function filesMissingFrom(
  view: View,
  peerIds: readonly string[],
  options: AbortOptions = {},
): ReturnType<typeof countFiles> {
  const isMissing = ({ fileId }: KeptFile) =>
    coldVaultOf(view, firstStoredAs(view, fileId)) === undefined &&
    copiesCount(view, fileId, (peerId) => peerIds.includes(peerId)) === 0
  return countFiles(view, isMissing, options)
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
export function isOnlyCopy(
  state: Getter,
  node: string | readonly string[],
  fileId: FileId,
): boolean {
  const own = [node].flat()
  // Nodes have no record before the cluster has its own.
  const stateOf = (each: string) => readNode(state, each)?.state ?? 'online'
  const isMember = (each: string) => own.includes(each) || stateOf(each) !== 'removed'
  const isOnline = (each: string) => stateOf(each) !== 'removed' && stateOf(each) !== 'offline'
  return [isMember, isOnline].some(
    (counts) =>
      copiesCount(state, fileId, (each) => !own.includes(each) && counts(each)) === 0 &&
      copiesCount(state, fileId, counts) > 0,
  )
}

/** Finds the files that would become unreadable if a node left the cluster. */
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
import { readNode } from '../members/index.js'
import { clusterPins, endOf, ROOT_DIRECTORY } from '../namespace/index.js'
import type { CallerOptions, Getter, View } from '../state-machine/index.js'
import { pastAccess } from '../users/index.js'
import { folderVaultsOf } from '../vaults/index.js'

export interface OnlyCopies {
  /** Number of affected current files, earlier versions and pins. */
  onlyCopies: number
  /**
   * Names of the first {@link NAMED_MAX} affected items, with current files first. A name has the
   * form `/a` or `/a (earlier version)`, or is a CID.
   */
  names: string[]
}

/** Maximum number of example file names to include in a one-line message. */
export const EXAMPLES = 5
const NAMED_MAX = 1000
const SUFFIXES = { file: '', version: ' (earlier version)', removed: ' (in the trash)', pin: '' }

/**
 * Finds the files, earlier versions and pins that would be unreadable without the given node. This
 * includes cold files whose vault is a folder on that node.
 *
 * Scans all entries and earlier versions, unless a quick check shows that the node hosts no cold
 * files and that other members have a copy of everything on it.
 *
 * @param options.disks the peer ids of the node's disk members, if they leave with it
 * @param options.caller omits the names from the past that is hidden from this caller
 */
export async function onlyCopiesOf(
  view: View,
  peerId: string,
  {
    disks = [],
    caller,
    ...options
  }: AbortOptions & CallerOptions & { disks?: readonly string[] } = {},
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
  const couldRead = pastAccess(view, caller && { ...caller, needs: 'read' })
  const kept = await KeptFiles.read(view, options)
  for await (const page of kept.all()) {
    for (const file of page) {
      const { fileId, kind, names, path, version = file } = file
      if (names.length === 0 || !needsNode(fileId)) continue
      if (!couldRead(kept.endedPathOf(file) ?? path, endOf(version))) onlyCopies++
      else add(kind === 'file' ? current : others, path + SUFFIXES[kind])
    }
  }
  for await (const { fileId } of clusterPins(view, options)) {
    if (needsNode(fileId)) add(others, formatCid(cidOfBytes(fileId)))
  }
  return { onlyCopies, names: [...current, ...others].slice(0, NAMED_MAX) }
}

/**
 * Counts the current files that match a predicate, and returns the paths of the first
 * {@link EXAMPLES}. It scans all entries.
 */
async function countFiles(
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

/**
 * Counts the current files that can't be read from the given members alone, ignoring cold files. It
 * scans all entries.
 */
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
 * Checks whether a file is readable with the given node but not without it. It checks twice: once
 * against all members, and once against only those that are online now. Copies on former members
 * don't count, even though extents still list them as holders.
 */
export function isOnlyCopy(
  state: Getter,
  node: string | readonly string[],
  fileId: FileId,
): boolean {
  const own = [node].flat()
  // Nodes have no records until the cluster record has been created.
  const stateOf = (each: string) => readNode(state, each)?.state ?? 'online'
  const isMember = (each: string) => own.includes(each) || stateOf(each) !== 'removed'
  const isOnline = (each: string) => stateOf(each) !== 'removed' && stateOf(each) !== 'offline'
  return [isMember, isOnline].some(
    (counts) =>
      copiesCount(state, fileId, (each) => !own.includes(each) && counts(each)) === 0 &&
      copiesCount(state, fileId, counts) > 0,
  )
}

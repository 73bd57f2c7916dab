/**
 * Finds files that cannot be stored the way their policy specifies because they share data with
 * something that has a stricter policy. Shared data is stored only once, under the strictest of its
 * policies.
 */
import { isDeepStrictEqual } from 'node:util'
import type { AbortOptions } from '../../base/index.js'
import {
  codeWanted,
  contentOf,
  copiesWanted,
  type DirectoryId,
  type FileId,
  folderPolicy,
  inheritsPolicy,
  isOnlyPast,
  isSegmentPolicy,
  KeptFiles,
  type PolicyLookup,
  pathOfNames,
  placeOf,
  plainPolicy,
  policiesOf,
  policyAt,
  referencesOf,
  segmentsOf,
  statEntry,
  type View,
} from '../../metadata/index.js'

export interface HeldBack {
  files: number
  sizeBytes: number
  /** Path of one of the affected files. */
  example: string
}

interface File {
  path: string
  fileId: FileId
  sizeBytes: number
  /**
   * Policy currently recorded in the file's entry. It can lag behind `wanted`, because a folder's
   * new policy is applied to its files in the background.
   */
  policy: string
  wanted: string
  /** The folder from which the file inherits `wanted`, if one has a policy. */
  from?: DirectoryId | undefined
  isInherited: boolean
}

/** A group of files that differ only in their paths, represented by the first of them. */
interface EqualFiles extends File {
  count: number
}

/**
 * Counts the files at or below a path that share their data with an earlier version, another path
 * or a pin that has a stricter policy. Reads every entry below the path.
 *
 * @throws NOT_FOUND if the path doesn't exist
 */
export async function heldBackFiles(
  view: View,
  path: string,
  options: AbortOptions,
): Promise<HeldBack | undefined> {
  const policyOf = policiesOf(view)
  // To save memory, only files that may share data are tracked.
  const sharing = new Map<string, EqualFiles[]>()
  for await (const file of filesAt(view, path, options)) {
    const content = contentOf(view, file.fileId)
    if (content === undefined || (referencesOf(content) === 1 && content.extent !== undefined))
      continue
    const key = Buffer.from(file.fileId).toString('latin1')
    const known = sharing.get(key) ?? []
    sharing.set(key, known)
    const equal = known.find((each) => each.policy === file.policy && each.wanted === file.wanted)
    if (equal === undefined) known.push({ count: 1, ...file })
    else equal.count++
  }
  const held = [...sharing.values()].flatMap((equal) => {
    const others = otherPolicies(view, equal)
    return equal.filter(({ wanted }) => !isStoredAs(wanted, others, policyOf))
  })
  const sizeBytes = held.reduce((sum, file) => sum + file.count * file.sizeBytes, 0)
  return held[0] && { files: countOf(held), sizeBytes, example: held[0].path }
}

function countOf(files: readonly EqualFiles[]): number {
  return files.reduce((sum, { count }) => sum + count, 0)
}

/** Yields the current files at or below a path, with the policies that they should have. */
export async function* filesAt(
  view: View,
  path: string,
  options: AbortOptions,
): AsyncGenerator<File> {
  const place = placeOf(path)
  const { directoryId, fileId, sizeBytes } = statEntry(view, place)
  if (fileId !== undefined) {
    const { policy } = policyAt(view, place)
    yield {
      path: pathOfNames(place.names),
      fileId,
      sizeBytes,
      policy,
      wanted: policy,
      isInherited: false,
    }
  }
  if (directoryId === undefined) return
  for await (const page of KeptFiles.current(view, directoryId, options)) {
    for (const { path, fileId, sizeBytes, entry, directoryId } of page) {
      const { policy } = entry
      const isInherited = inheritsPolicy(entry)
      const { policy: wanted, from } = isInherited
        ? folderPolicy(view, directoryId)
        : { policy, from: undefined }
      yield { path, fileId, sizeBytes, policy, wanted, from, isInherited }
    }
  }
}

/**
 * Returns the policies of everything else that references the data of these files. All the files
 * must have the same content.
 */
function otherPolicies(view: View, files: readonly EqualFiles[]): string[] {
  const { fileId } = files[0]!
  const ofContent = (contentOf(view, fileId)?.policies ?? []).filter(
    ({ policy, references }) =>
      !isSegmentPolicy(policy) &&
      references > countOf(files.filter((own) => own.policy === policy)),
  )
  // A file that was modified in place shares most of its segments with its earlier versions.
  const ofSegments = (segmentsOf(view, fileId) ?? [])
    .slice(1)
    .flatMap((segment) => contentOf(view, segment.fileId)?.policies ?? [])
    .filter(({ policy }) => isOnlyPast([policy]))
  return [...new Set([...ofContent, ...ofSegments].map(({ policy }) => plainPolicy(policy)))]
}

function isStoredAs(wanted: string, others: readonly string[], policyOf: PolicyLookup): boolean {
  const formOf = (names: string[]) => codeWanted(names, policyOf) ?? copiesWanted(names, policyOf)
  return isDeepStrictEqual(formOf([wanted]), formOf([wanted, ...others]))
}

/**
 * Turns placements of single extents into placements of whole files.
 *
 * A holder of whole copies stores all of a file, also if it holds only one of its extents. If the extents of a
 * large file got different holders, each of them would fetch the whole file.
 */
import type { AbortOptions } from '../../base/index.js'
import {
  contentOf,
  contentsOfExtents,
  type ExtentNumber,
  type ExtentPlacement,
  type ExtentRecord,
  extentOf,
  extentsOf,
  groupHolder,
  isNumbered,
  type View,
} from '../../metadata/index.js'
import type { CopyMember } from './members.js'
import { marginOf } from './plan.js'

export interface WholeFilesInput {
  members: ReadonlyMap<string, CopyMember>
  state: View
}

/** All extents of the file in this extent. Only a file that is alone in its extent can have several. */
export async function extentsOfFile(
  state: View,
  extent: ExtentNumber,
  options: AbortOptions,
): Promise<ExtentNumber[]> {
  const slices = extentOf(state, extent)?.coding?.slices.length ?? 0
  for await (const fileIds of contentsOfExtents(state, [extent], options)) {
    // The slices of an extent are among its contents.
    for (const fileId of fileIds.slice(0, slices + 1)) {
      const content = contentOf(state, fileId)
      const extents = content !== undefined && isNumbered(content) ? extentsOf(content) : []
      if (extents.length > 1) return extents
    }
    break
  }
  return [extent]
}

/**
 * Gives each extent of a large file the holders that the first placement of this file names. Extents that are in
 * another state than the first keep their own placements.
 *
 * @param placements of whole copies
 * @returns the placements of each file
 */
export async function placementsByFile(
  placements: readonly ExtentPlacement[],
  { members, state }: WholeFilesInput,
  options: AbortOptions = {},
): Promise<ExtentPlacement[][]> {
  const marginAt = ({ holders, coding }: ExtentRecord) =>
    marginOf({ holders: holders.map(groupHolder), needed: coding?.needed ?? 0 }, members)
  const placed = new Set<ExtentNumber>()
  const files: ExtentPlacement[][] = []
  for (const { extent: first, version, holders } of placements) {
    if (placed.has(first)) continue
    const extents = await extentsOfFile(state, first, options)
    // The state may have changed since the plan was made.
    const planned = extentOf(state, first)
    if (planned?.version !== version) continue
    const file: ExtentPlacement[] = []
    for (const extent of extents) {
      const record = extentOf(state, extent)
      if (record === undefined || placed.has(extent)) continue
      // The plan may have accepted fewer copies because its own extent is in more danger.
      if (copiesOf(record) !== copiesOf(planned) || marginAt(record) > marginAt(planned)) continue
      placed.add(extent)
      file.push({ extent, version: record.version, holders })
    }
    if (file.length > 0) files.push(file)
  }
  return files
}

/** A text that is equal for extents whose whole copies are on the same nodes, in the same states. */
function copiesOf({ holders, coding }: ExtentRecord): string {
  const whole = holders.filter(({ slice }) => slice === undefined)
  const texts = whole.map(({ peerId, state, missing }) => `${peerId} ${state} ${missing.length}`)
  return [coding === undefined, ...texts.sort()].join()
}

import { DpsError, FORMAT } from '../../base/index.js'

const START = `dps-history ${FORMAT}`

/**
 * One line of an exported history (docs/internals/formats.md#exported-histories). If a page is
 * encrypted, `key` is the id of its key.
 */
export type ExportItem =
  /** The header line. `level` is the cluster's feature level, and is omitted for level 1. */
  | { readonly format: string; readonly level?: number }
  /**
   * A block as a signed note. `hasState` is true if the file also contains the pages of the block's
   * state.
   */
  | { readonly block: string; readonly hasState: boolean }
  | { readonly page: Uint8Array; readonly key?: string }
  | { readonly end: ExportEnd }

export interface ExportEnd {
  readonly blocks: number
  readonly pages: number
}

/** The header line of an export, which identifies the file format. */
export const EXPORT_START: ExportItem = { format: START }

/**
 * Extracts the format version from the header line of an export, even if this program doesn't
 * support that version. Returns undefined if `line` is not a header line.
 */
export function formatOfExport(line: string): number | undefined {
  const [, digits] = /^\{"format":"dps-history (\d{1,9})"/.exec(line) ?? []
  return digits === undefined ? undefined : Number(digits)
}

/**
 * Serializes an item as one line of JSON, including the trailing newline. Pages are base64-encoded.
 */
export function formatExportItem(item: ExportItem): string {
  return `${JSON.stringify(jsonOf(item))}\n`
}

function jsonOf(item: ExportItem): object {
  if (!('page' in item)) return item
  return { page: Buffer.from(item.page).toString('base64'), key: item.key }
}

/**
 * Parses one line of an exported history. Only the exact output of `formatExportItem` is accepted.
 *
 * @param line the line without its trailing newline
 * @throws INVALID_ARGUMENT for any other text
 */
export function parseExportItem(line: string): ExportItem {
  const item = itemOf(line)
  if (item !== undefined && formatExportItem(item) === `${line}\n`) return item
  throw new DpsError('INVALID_ARGUMENT', 'it is not a valid line of an exported history')
}

function itemOf(line: string): ExportItem | undefined {
  try {
    const value = Object(JSON.parse(line)) as Record<string, unknown>
    if (value.format === START) {
      const { level } = value
      return typeof level === 'number' ? { format: START, level } : EXPORT_START
    }
    if (typeof value.block === 'string') {
      return { block: value.block, hasState: value.hasState === true }
    }
    const key = value.key === undefined ? {} : { key: String(value.key) }
    if (typeof value.page === 'string') {
      return { page: new Uint8Array(Buffer.from(value.page, 'base64')), ...key }
    }
    const { blocks, pages } = Object(value.end) as Record<string, unknown>
    return { end: { blocks: Number(blocks), pages: Number(pages) } }
  } catch {
    return undefined
  }
}

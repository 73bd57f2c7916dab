import { DpsError, FORMAT } from '../../base/index.js'

const START = `dps-history ${FORMAT}`

/**
 * One line of an exported history (docs/internals/formats.md#exported-histories). For an encrypted page, `key` is the key's id.
 */
export type ExportItem =
  /** `level` is the feature level of the cluster. Missing for level 1. */
  | { readonly format: string; readonly level?: number }
  /** A signed note, and whether the file contains the pages of its state. */
  | { readonly block: string; readonly hasState: boolean }
  | { readonly page: Uint8Array; readonly key?: string }
  | { readonly end: ExportEnd }

export interface ExportEnd {
  readonly blocks: number
  readonly pages: number
}

/** The first line of an export. It names the format. */
export const EXPORT_START: ExportItem = { format: START }

/** The number in the first line of an export of any format. Undefined for other lines. */
export function formatOfExport(line: string): number | undefined {
  const [, digits] = /^\{"format":"dps-history (\d{1,9})"/.exec(line) ?? []
  return digits === undefined ? undefined : Number(digits)
}

/** Returns one line of JSON, with its newline. A page is in base64. */
export function formatExportItem(item: ExportItem): string {
  return `${JSON.stringify(jsonOf(item))}\n`
}

function jsonOf(item: ExportItem): object {
  if (!('page' in item)) return item
  return { page: Buffer.from(item.page).toString('base64'), key: item.key }
}

/**
 * Parses a line. Accepts only the exact output of `formatExportItem`.
 *
 * @param line without its newline
 * @throws INVALID_ARGUMENT
 */
export function parseExportItem(line: string): ExportItem {
  const item = itemOf(line)
  if (item !== undefined && formatExportItem(item) === `${line}\n`) return item
  throw new DpsError('INVALID_ARGUMENT', 'it is not a line of an exported history')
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

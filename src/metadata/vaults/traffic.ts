/**
 * Monthly counters of the requests and bytes that members exchange with a vault's storage backend.
 * This module is pure.
 */
import type { StoreTraffic, VaultRecord } from '../../wire/state/types.js'

export const NO_TRAFFIC: StoreTraffic = {
  writeRequests: 0,
  uploadedBytes: 0,
  readRequests: 0,
  downloadedBytes: 0,
}

/**
 * Number of months for which traffic counters are kept. Keeping several prevents a wrong clock from
 * wiping out the real month.
 */
const MONTHS_MAX = 4

/**
 * Adds two sets of traffic counters, or subtracts `b` if `sign` is -1. The results are capped at
 * the largest safe integer.
 */
export function addTraffic(a: StoreTraffic, b: Partial<StoreTraffic>, sign = 1): StoreTraffic {
  const sum = (field: keyof StoreTraffic) =>
    Math.min(Number.MAX_SAFE_INTEGER, a[field] + sign * (b[field] ?? 0))
  return {
    writeRequests: sum('writeRequests'),
    uploadedBytes: sum('uploadedBytes'),
    readRequests: sum('readRequests'),
    downloadedBytes: sum('downloadedBytes'),
  }
}

/** Returns a vault's traffic in the calendar month (UTC) that contains `timeMs`. */
export function trafficOf({ months = [] }: VaultRecord, timeMs: number): StoreTraffic {
  return months.find(({ month }) => month === monthOf(timeMs))?.traffic ?? NO_TRAFFIC
}

/**
 * Returns a copy of the vault record with `more` added to the traffic of the month that contains
 * `timeMs`.
 */
export function withTraffic(vault: VaultRecord, more: StoreTraffic, timeMs: number): VaultRecord {
  const month = monthOf(timeMs)
  const others = vault.months?.filter((each) => each.month !== month) ?? []
  const traffic = addTraffic(trafficOf(vault, timeMs), more)
  return { ...vault, months: [{ month, traffic }, ...others].slice(0, MONTHS_MAX) }
}

function monthOf(timeMs: number): number {
  const date = new Date(timeMs)
  return 12 * date.getUTCFullYear() + date.getUTCMonth() || 0
}

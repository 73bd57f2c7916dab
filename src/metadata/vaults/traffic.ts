/** What the members have asked of a vault's store, by months. Pure. */
import type { StoreTraffic, VaultRecord } from '../../wire/state/types.js'

export const NO_TRAFFIC: StoreTraffic = {
  writeRequests: 0,
  uploadedBytes: 0,
  readRequests: 0,
  downloadedBytes: 0,
}

/** With more than one, a wrong clock doesn't wipe out the true month. */
const MONTHS_MAX = 4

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

/** In the calendar month (UTC) that has this time. */
export function trafficOf({ months = [] }: VaultRecord, timeMs: number): StoreTraffic {
  return months.find(({ month }) => month === monthOf(timeMs))?.traffic ?? NO_TRAFFIC
}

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

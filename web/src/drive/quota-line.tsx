/** The line above the file list that shows how much of a quota is left. */
import type { Entry } from '../api/drive'
import { listQuotas } from '../api/quotas'
import { nameOf } from '../state/actions'
import { useQuery } from '../state/use-query'
import { formatBytes } from '../ui/format'
import { QuotaUse } from '../ui/quota-use'

/** Polling interval for the quota, because changes in other folders also count towards it. */
const EVERY_MS = 15_000

/**
 * Shows the free space under the tightest quota that applies to the folder, which may be an
 * ancestor's.
 */
export function QuotaLine({ folder, entries }: { folder: string; entries: readonly Entry[] }) {
  const bytes = entries.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  const key = `${folder} ${bytes}`
  const { value = [], read } = useQuery((signal) => listQuotas({ signal }), key, EVERY_MS)
  const [quota] = value
    .filter(({ path }) => path === '/' || `${folder}/`.startsWith(`${path}/`))
    .sort((a, b) => a.limitBytes - a.usedBytes - (b.limitBytes - b.usedBytes))
  if (quota === undefined) return null
  const { path, limitBytes, usedBytes } = quota
  return (
    <details className="quota-line">
      <summary>
        {formatBytes(Math.max(0, limitBytes - usedBytes))} of {formatBytes(limitBytes)} free in “
        {nameOf(path)}”
      </summary>
      <QuotaUse quota={quota} onChanged={read} />
    </details>
  )
}

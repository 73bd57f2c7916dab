/** The control with which admins limit a folder's size. */
import { type Quota, setQuota } from '../api/quotas'
import { report } from '../state/actions'
import { formatBytes } from './format'

const GB = 1e9
const SIZES = [10 * GB, 50 * GB, 100 * GB, 500 * GB, 1000 * GB, 5000 * GB]

interface SizeLimitProps {
  /** Accessible name of the field, for screen readers. */
  label: string
  path: string
  /** The folder's current quota, or undefined if it has no limit. */
  quota: Quota | undefined
  onChanged(): void
}

/** Renders a dropdown that sets or removes the quota of the folder at `path`. */
export function SizeLimit({ label, path, quota, onChanged }: SizeLimitProps) {
  const limitBytes = quota?.limitBytes ?? 0
  const sizes = [...new Set([...SIZES, limitBytes])].filter((size) => size > 0)
  return (
    <select
      aria-label={label}
      value={limitBytes}
      onChange={({ target }) => setQuota(path, Number(target.value)).then(onChanged, report)}
    >
      <option value={0}>No limit</option>
      {sizes
        .sort((a, b) => a - b)
        .map((size) => (
          <option key={size} value={size}>
            {formatBytes(size)}
          </option>
        ))}
    </select>
  )
}

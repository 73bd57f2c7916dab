import type { SkippedDisk } from '../api/nodes'

/** Lists the disks that the information next to it does not cover. */
export function SkippedDisks({ disks = [] }: { disks: readonly SkippedDisk[] | undefined }) {
  return disks.map(({ path, reason }) => (
    <p key={path} className="warn">
      {path} is not included: {reason}.
    </p>
  ))
}

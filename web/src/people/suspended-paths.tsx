/** Explains which paths a device or token has lost. */

/** Warns that a device or token can't access paths that were taken by something else. */
export function SuspendedPaths({ paths }: { paths: readonly string[] }) {
  return paths.map((path) => (
    <span key={path} className="caption warn own-line">
      No access to {path}: the original was deleted, and something else has taken its name. Restore
      the original, or set up the access again.
    </span>
  ))
}

/**
 * Parses a comma-separated list of folders: `/photos, /plans/` becomes `/photos` and `/plans`. An
 * empty string yields `/`, the whole drive.
 */
export function foldersIn(text: string): string[] {
  return [...new Set(text.split(',').map(folderIn))]
}

/** Normalizes a path that the user typed: `photos/ 2025/` becomes `/photos/2025`. */
export function folderIn(text: string): string {
  return `/${text.split('/').map(trimmed).filter(Boolean).join('/')}`
}

const trimmed = (name: string) => name.trim()

/** `/photos, /plans/` → `/photos` and `/plans`. Nothing means everything. */
export function foldersIn(text: string): string[] {
  return [...new Set(text.split(',').map(folderIn))]
}

/** Normalises a typed path: `photos/ 2025/` becomes `/photos/2025`. */
export function folderIn(text: string): string {
  return `/${text.split('/').map(trimmed).filter(Boolean).join('/')}`
}

const trimmed = (name: string) => name.trim()

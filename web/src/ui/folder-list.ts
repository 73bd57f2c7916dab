/** `/photos, /plans/` → `/photos` and `/plans`. Nothing means everything. */
export function foldersIn(text: string): string[] {
  const folders = text
    .split(',')
    .map((one) => `/${one.split('/').map(trimmed).filter(Boolean).join('/')}`)
  return [...new Set(folders)]
}

const trimmed = (name: string) => name.trim()

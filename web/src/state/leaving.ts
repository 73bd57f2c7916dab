/** Makes the browser ask before a person leaves the page in the middle of an upload. */

const guards = new Set<() => boolean>()

addEventListener('beforeunload', (event) => {
  if (isBusy()) event.preventDefault()
})

/** The browser asks while `isAtWork` returns true. @returns removes the guard */
export function guardLeaving(isAtWork: () => boolean): () => void {
  guards.add(isAtWork)
  return () => guards.delete(isAtWork)
}

/** Whether leaving the page would interrupt an upload. */
export function isBusy(): boolean {
  return [...guards].some((isAtWork) => isAtWork())
}

export function reloadWithoutAsking(): void {
  guards.clear()
  location.reload()
}

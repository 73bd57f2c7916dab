/** Makes the browser ask for confirmation before the user leaves the page during an upload or an edit. */

const guards = new Set<() => boolean>()

addEventListener('beforeunload', (event) => {
  if (isBusy()) event.preventDefault()
})

/**
 * Makes the browser ask for confirmation before leaving the page while `isAtWork` returns true.
 *
 * @returns a function that removes the guard
 */
export function guardLeaving(isAtWork: () => boolean): () => void {
  guards.add(isAtWork)
  return () => guards.delete(isAtWork)
}

/** Returns whether leaving the page would interrupt an upload or an edit. */
export function isBusy(): boolean {
  return [...guards].some((isAtWork) => isAtWork())
}

/** Reloads the page without asking for confirmation, even during an upload. */
export function reloadWithoutAsking(): void {
  guards.clear()
  location.reload()
}

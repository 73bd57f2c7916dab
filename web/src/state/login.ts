/**
 * Detects when an open page's session ends or is replaced by another user's. All tabs of a browser
 * share one session.
 */
import { readPerson } from '../api/people'
import { ApiError, unauthenticatedListeners } from '../api/rpc'
import { openSession } from '../api/session'
import { reloadWithoutAsking } from './leaving'
import { followPermissions } from './moves'
import { loadPerson, person } from './person'
import { Store } from './store'

const CHECK_MS = 2_000

/** True after the session has ended. The app then shows the login form, and uploads wait. */
export const hasLoginEnded = new Store(false)

/**
 * Starts monitoring the session. Call this after the user has logged in.
 *
 * @returns a function that stops monitoring
 */
export function followLogin(): () => void {
  // The rejected request may predate the current session, so check with the node again.
  const onRefusal = () => void (hasLoginEnded.value || checkSession())
  unauthenticatedListeners.add(onRefusal)
  // Poll, because the user may log in again in another tab.
  const timer = setInterval(() => hasLoginEnded.value && checkSession(), CHECK_MS)
  return () => {
    unauthenticatedListeners.delete(onRefusal)
    clearInterval(timer)
  }
}

let isChecking = false

async function checkSession(): Promise<void> {
  if (isChecking) return
  isChecking = true
  try {
    await openSession()
    // The node also rejects running calls when the permissions change, and the session survives that.
    await (hasLoginEnded.value ? continueAfterLogin() : refreshPerson())
  } catch (error) {
    if (error instanceof ApiError && error.code === 'unauthenticated') hasLoginEnded.set(true)
  } finally {
    isChecking = false
  }
}

/**
 * Resumes the app after a new login on a page whose session had ended. Reloads the page if a
 * different user logged in.
 */
export async function continueAfterLogin(): Promise<void> {
  if (!(await isSamePerson())) return
  await loadPerson()
  hasLoginEnded.set(false)
}

/** Reloads the user's permissions, or the whole page if a different user has logged in. */
export async function refreshPerson(): Promise<void> {
  const now = await readPerson()
  if (now.user === person.value.user) await followPermissions(now)
  else reloadWithoutAsking()
}

/**
 * Checks that the browser is still logged in as the user who opened the page.
 *
 * @throws ApiError if the session has ended or belongs to a different user
 */
export async function confirmPerson(): Promise<void> {
  if (hasLoginEnded.value || !(await isSamePerson())) throw ApiError.loginEnded()
}

/**
 * Returns whether the same user is still logged in. If not, reloads the page, because the new user
 * must not see or upload the previous user's files.
 */
async function isSamePerson(): Promise<boolean> {
  const isSame = (await readPerson()).user === person.value.user
  if (!isSame) reloadWithoutAsking()
  return isSame
}

/**
 * Notices when the login of an open page ends, or is replaced by that of another person. All tabs of a browser share
 * one login.
 */
import { readPerson } from '../api/people'
import { ApiError, loginRefusals } from '../api/rpc'
import { openSession } from '../api/session'
import { reloadWithoutAsking } from './leaving'
import { learnPerson, person } from './person'
import { Store } from './store'

const CHECK_MS = 2_000

/** While this is true, the app shows the login form, and uploads wait. */
export const hasLoginEnded = new Store(false)

/** Call it once a person has logged in. @returns stops following */
export function followLogin(): () => void {
  // The refused request may be older than the current login, so the node is asked again.
  const onRefusal = () => void (hasLoginEnded.value || checkSession())
  loginRefusals.add(onRefusal)
  // The person may also log in again in another tab.
  const timer = setInterval(() => hasLoginEnded.value && checkSession(), CHECK_MS)
  return () => {
    loginRefusals.delete(onRefusal)
    clearInterval(timer)
  }
}

let isChecking = false

async function checkSession(): Promise<void> {
  if (isChecking) return
  isChecking = true
  try {
    await openSession()
    if (hasLoginEnded.value) await continueAfterLogin()
  } catch (error) {
    if (error instanceof ApiError && error.code === 'unauthenticated') hasLoginEnded.set(true)
  } finally {
    isChecking = false
  }
}

/** Call it after a new login on a page whose login had ended. */
export async function continueAfterLogin(): Promise<void> {
  if (!(await isSamePerson())) return
  await learnPerson()
  hasLoginEnded.set(false)
}

/** @throws ApiError unless the browser is still logged in as the person who has opened the page */
export async function confirmPerson(): Promise<void> {
  if (hasLoginEnded.value || !(await isSamePerson())) throw ApiError.loginEnded()
}

/** Reloads the page for another person, who must neither see the files of the first one nor send them. */
async function isSamePerson(): Promise<boolean> {
  const isSame = (await readPerson()).user === person.value.user
  if (!isSame) reloadWithoutAsking()
  return isSame
}

/** Who has logged in, and what this person may do. The app shows no buttons for anything else. */
import { WriteScope } from '../../../src/base/write-scope'
import { type Person, readPerson } from '../api/people'
import { learnCommandForm } from './commands'
import { Store, useStore } from './store'

export const person = new Store<Person>({ user: '', role: 'reader', paths: [] })

/** Must have ended before the drive is shown. */
export async function learnPerson(): Promise<void> {
  const [answer] = await Promise.all([readPerson(), learnCommandForm()])
  person.set(answer)
}

/** Whether the person manages people, nodes and policies. */
export function useIsAdmin(): boolean {
  return useStore(person).role === 'admin'
}

/** Whether the person may see the whole drive, and so the nodes behind it. */
export function seesEverything({ paths }: Person): boolean {
  return paths.includes('/')
}

/** Whether the person may add and change files in a folder. */
export function mayChange(who: Person, folder: string): boolean {
  return who.role !== 'reader' && new WriteScope(who).has(folder)
}

/** Whether the person may change a path and everything below it, as is needed to move or delete it. */
export function mayChangeAll(who: Person, path: string): boolean {
  return who.role !== 'reader' && new WriteScope(who).hasTree(path)
}

/** Whether a path is in one of the person's folders. */
export function mayUse({ paths }: Person, path: string): boolean {
  return paths.some((own) => own === '/' || `${path}/`.startsWith(`${own}/`))
}

/**
 * Tracks how `dps-node` is invoked on the node's machine, so that the app shows commands that work
 * there.
 */
import { type CommandForm, PLAIN_FORM } from '../../../src/base/command-form'
import { readCommandForm } from '../api/session'
import { Store, useStore } from './store'

const form = new Store<CommandForm>(PLAIN_FORM)

/**
 * Fetches how `dps-node` is invoked, which depends on who is logged in. Keeps the previous value if
 * the request fails.
 */
export async function loadCommandForm(): Promise<void> {
  await readCommandForm().then(
    (answer) => form.set(answer),
    () => {},
  )
}

/** Returns how `dps-node` is invoked on the node's machine, and re-renders when that changes. */
export function useCommandForm(): CommandForm {
  return useStore(form)
}

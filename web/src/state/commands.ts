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

/** Returns whether a device serves the app, in which case the browser acts as that device. */
export function useIsDevice(): boolean {
  return useStore(form).isDevice === true
}

/** Like {@link useIsDevice}, for code that runs only after the login. */
export function isDevice(): boolean {
  return form.value.isDevice === true
}

/**
 * Adapts the node's health summary to a device, where "this machine" would read as the device,
 * although it means the node.
 */
export function shownSummary(summary: string): string {
  return isDevice() ? summary.replace('this machine', 'the drive’s machine') : summary
}

/** Operates the web app's text editor. */
import type { Page } from 'playwright-core'
import type { TestNode } from '../support/processes.js'
import { requestFile, row } from './browser.js'

/** The editor's text area. */
export const textArea = (page: Page) => page.getByRole('textbox', { name: 'Text', exact: true })

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })

/** Opens a file of the current folder in the editor. */
export async function edit(page: Page, name: string): Promise<void> {
  await row(page, name).click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Edit' }).click()
  await textArea(page).waitFor()
}

/** Types at the end of the text. */
export async function append(page: Page, text: string): Promise<void> {
  await textArea(page).press('ControlOrMeta+End')
  await page.keyboard.type(text)
  await page.getByText('Unsaved changes', { exact: true }).waitFor()
}

/** Clicks a button that saves, and waits until the text is saved. */
export async function save(page: Page, name = 'Save'): Promise<void> {
  await button(page, name).click()
  await page.getByText('Saved', { exact: true }).waitFor()
}

/** Closes the editor, which must have nothing to save. */
export async function closeEditor(page: Page): Promise<void> {
  const editor = page.getByRole('dialog', { name: /^Edit / })
  await editor.getByRole('button', { name: 'Close' }).click()
  await editor.waitFor({ state: 'detached' })
}

/** Reads a file from the drive. */
export async function stored(node: TestNode, path: string): Promise<Buffer> {
  return Buffer.from(await (await requestFile(node, path)).arrayBuffer())
}

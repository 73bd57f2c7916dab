/** Finds the Markdown pages of the project by their folders, so that a new page is checked too. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { ROOT } from './processes.js'

export const readPage = (page: string) => readFileSync(join(ROOT, page), 'utf8')

/** The files in and below a folder, as paths from the root of the project. */
export function filesIn(folder: string, pattern: RegExp): string[] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .map((name) => posix.join(folder, name.replaceAll('\\', '/')))
    .filter((path) => pattern.test(path))
}

const pagesIn = (...folders: string[]) => folders.flatMap((folder) => filesIn(folder, /\.md$/))

export const allPages = () => [
  ...readdirSync(ROOT).filter((name) => name.endsWith('.md')),
  ...pagesIn('docs', 'deploy'),
]

/** The pages that tell users what to do. */
export const userPages = () => [
  'README.md',
  'SECURITY.md',
  'docs/README.md',
  ...pagesIn('docs/tutorial', 'docs/how-to', 'docs/reference', 'deploy'),
]

/** The text of a page without the end that `npm run reference` writes. */
export function handWritten(page: string): string {
  const text = readPage(page)
  return page.startsWith('docs/reference/') ? text.split(/^<!-- Generated /m)[0]! : text
}

/**
 * Writes the generated part of each page in `docs/reference/` and of the Prometheus rules:
 * everything below the marker. People write the text above it.
 *
 *   node scripts/reference.mjs          writes the pages
 *   node scripts/reference.mjs --check  writes nothing, and fails if a page is out of date
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { apiReference } from './api-reference.mjs'
import { helpTexts, loadDefinitions } from './help-texts.mjs'
import { problemReference, problemRules } from './problem-reference.mjs'
import { generateWire } from './protos.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const MARKER = /(?<=Generated from here on by `npm run reference`.*\n)/

/**
 * An index by subject, the shared options, and the help of each command under a heading with its
 * words.
 */
function commandReference(definitions) {
  const [, [, all], ...commands] = helpTexts(definitions, 100)
  const block = (text) => `\`\`\`text\n${text}\n\`\`\`\n`
  const subjects = new Map()
  const sections = commands.flatMap(([words, help, command]) => {
    const section = `### ${words}\n\n${block(help)}`
    const subject = command.helpGroup().replace(/:$/, '')
    if (subject === '') return [section]
    const links = subjects.get(subject) ?? []
    subjects.set(subject, [...links, `[${words}](#${words})`])
    return links.length === 0 ? [`## ${subject}\n`, section] : [section]
  })
  const index = [...subjects].map(([subject, links]) => `| ${subject} | ${links.join(', ')} |\n`)
  return [
    `## All commands\n\n| subject | commands |\n|---|---|\n${index.join('')}`,
    block(/^Options:(\n.+)+/m.exec(all)[0].replace('Options', 'Options for all commands')),
    ...sections,
  ].join('\n')
}

await generateWire()
const definitions = await loadDefinitions(ROOT)
const pages = {
  'deploy/monitoring/alerts.yaml': problemRules(definitions),
  'docs/reference/problems.md': problemReference(definitions),
  'docs/reference/api.md': apiReference(),
  'docs/reference/commands.md': commandReference(definitions),
  'docs/reference/settings.md': `## All settings\n\n${definitions.settingsMarkdown()}`,
}
for (const [name, generated] of Object.entries(pages)) {
  const path = join(ROOT, name)
  const before = readFileSync(path, 'utf8')
  const after = `${before.split(MARKER)[0]}\n${generated}`
  if (after === before) continue
  if (process.argv.includes('--check')) {
    process.stderr.write(`${name} is out of date; run: npm run reference\n`)
    process.exitCode = 1
  } else {
    writeFileSync(path, after)
  }
}

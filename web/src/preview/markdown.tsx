/**
 * Markdown preview. The text is converted to React elements, never to an HTML
 * string, so a file can't inject scripts or styles into the page. Embedded HTML is displayed as
 * plain text.
 */
import { lexer, type MarkedToken, type Token, type Tokens } from 'marked'
import { createContext, createElement, Fragment, type ReactNode, use, useState } from 'react'
import { type NotePlace, pictureUrls } from './note-pictures'

const NoteContext = createContext<NotePlace>({ path: '/' })

/** Renders Markdown safely, without raw HTML or remote images. */
export function Markdown({ text, note }: { text: string; note: NotePlace }) {
  return <NoteContext value={note}>{all(lexer(text))}</NoteContext>
}

function all(tokens: readonly Token[] = []): ReactNode {
  // biome-ignore lint/suspicious/noArrayIndexKey: the text doesn't change while it is shown
  return tokens.map((token, index) => <Fragment key={index}>{one(token as MarkedToken)}</Fragment>)
}

function one(token: MarkedToken): ReactNode {
  switch (token.type) {
    case 'heading':
      // Demote headings by one level, because the file's name is the top-level heading.
      return createElement(`h${Math.min(token.depth + 1, 6)}`, {}, all(token.tokens))
    case 'paragraph':
      return <p>{all(token.tokens)}</p>
    case 'blockquote':
      return <blockquote>{all(token.tokens)}</blockquote>
    case 'code':
      return <pre>{token.text}</pre>
    case 'list':
      return <List list={token} />
    case 'table':
      return <Table table={token} />
    case 'hr':
      return <hr />
    case 'strong':
      return <strong>{all(token.tokens)}</strong>
    case 'em':
      return <em>{all(token.tokens)}</em>
    case 'del':
      return <del>{all(token.tokens)}</del>
    case 'codespan':
      return <code>{token.text}</code>
    case 'br':
      return <br />
    case 'link':
      return <Link href={token.href}>{all(token.tokens)}</Link>
    case 'image':
      return <Picture href={token.href} text={token.text || 'picture'} />
    case 'text':
      return 'tokens' in token && token.tokens ? all(token.tokens) : withoutEntities(token.text)
    case 'escape':
      return token.text
    case 'space':
    case 'def':
    case 'checkbox':
      return null
    default:
      return token.raw
  }
}

/** Decodes the most common HTML entities that Markdown allows, such as `&amp;`. */
function withoutEntities(text: string): string {
  const names: Record<string, string> = { amp: '&', lt: '<', gt: '>', quot: '"', nbsp: '\u00a0' }
  return text.replace(/&(amp|lt|gt|quot|nbsp);/g, (_, name) => names[name]!)
}

/** Shows a picture, or its description if it is on another site or the reader can't open it. */
function Picture({ href, text }: { href: string; text: string }) {
  const [failures, setFailures] = useState(0)
  const src = pictureUrls(href, use(NoteContext))[failures]
  if (src === undefined) return <em>{text}</em>
  return <img src={src} alt={text} loading="lazy" onError={() => setFailures(failures + 1)} />
}

function Link({ href, children }: { href: string; children: ReactNode }) {
  if (!/^(https?|mailto):/i.test(href)) return <span>{children}</span>
  return (
    <a href={href} target="_blank" rel="noreferrer">
      {children}
    </a>
  )
}

function List({ list: { ordered, start, items } }: { list: Tokens.List }) {
  const lines = items.map((item, index) => (
    // biome-ignore lint/suspicious/noArrayIndexKey: the text doesn't change while it is shown
    <li key={index} className={item.task ? 'task' : ''}>
      {item.task && <input type="checkbox" checked={item.checked} readOnly aria-label="Done" />}
      {all(item.tokens)}
    </li>
  ))
  return ordered ? <ol start={Number(start) || 1}>{lines}</ol> : <ul>{lines}</ul>
}

function Table({ table: { header, rows } }: { table: Tokens.Table }) {
  const cells = (row: Tokens.TableCell[]) =>
    row.map(({ tokens, header: isHeader, align }, index) =>
      createElement(isHeader ? 'th' : 'td', { key: index, className: align ?? '' }, all(tokens)),
    )
  return (
    <table>
      <thead>
        <tr>{cells(header)}</tr>
      </thead>
      <tbody>
        {rows.map((row, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the text doesn't change while it is shown
          <tr key={index}>{cells(row)}</tr>
        ))}
      </tbody>
    </table>
  )
}

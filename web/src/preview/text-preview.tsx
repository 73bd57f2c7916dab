/** Previews of text, Markdown and CSV files, loaded on demand. */
import { memo, useEffect, useState } from 'react'
import { type Entry, readBytes, viewUrl } from '../api/drive'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { readErrorOf } from '../state/actions'
import { type DecodedText, decodeAs, decodeText } from '../text/decode'
import { CsvTable } from './csv-table'
import { EncodingSelect } from './encoding-select'
import { textKindOf } from './kinds'
import { Markdown } from './markdown'
import type { NotePlace } from './note-pictures'
import '../styles/text.css'

/** Maximum number of characters of a text file to show in the details pane. */
const SMALL_CHARACTERS = 1_500

/** Fetches a file, and shows it with {@link RenderedText}. */
export default function TextPreview({ entry, isSmall }: { entry: Entry; isSmall: boolean }) {
  const url = viewUrl(entry)
  const [read, setRead] = useState<
    { bytes: Uint8Array; decoded: DecodedText | undefined } | ApiError
  >()
  const [chosen, setChosen] = useState<{ encoding: string; text: string }>()
  useEffect(() => {
    const reading = new AbortController()
    readBytes(url, { signal: reading.signal })
      .then(async (bytes) => setRead({ bytes, decoded: await decodeText(bytes) }))
      .catch((error) => !reading.signal.aborted && setRead(apiErrorOf(error)))
    return () => reading.abort()
  }, [url])
  if (read === undefined) return null
  if (read instanceof Error) return <p className="no-preview">{readErrorOf(read)}</p>
  if (read.decoded === undefined)
    return <p className="no-preview">No preview available. Download the file to open it.</p>
  const { text, format } = read.decoded
  const isCertain = format.hasBom || (format.encoding === 'utf-8' && !text.includes('\ufffd'))
  return (
    <>
      {!isSmall && !isCertain && (
        <div className="guessed-encoding small">
          Wrong characters?
          <EncodingSelect
            encoding={(chosen ?? format).encoding}
            onChange={(encoding) => setChosen({ encoding, text: decodeAs(read.bytes, encoding) })}
          />
        </div>
      )}
      <RenderedText file={entry} text={chosen?.text ?? text} isSmall={isSmall} />
    </>
  )
}

interface RenderedTextProps {
  file: NotePlace
  text: string
  isSmall?: boolean
}

/** Shows a text as Markdown, as a table or as it is, depending on its file's name. */
export const RenderedText = memo(({ file, text, isSmall = false }: RenderedTextProps) => {
  const shown = isSmall ? text.slice(0, SMALL_CHARACTERS) : text
  // The keyboard must be able to scroll the full-size preview.
  const tabIndex = isSmall ? undefined : 0
  const plain = (
    <pre className="text" tabIndex={tabIndex}>
      {shown}
    </pre>
  )
  const kind = textKindOf(file.path)
  if (kind === 'table')
    return <CsvTable name={file.path} text={text} isSmall={isSmall} fallback={plain} />
  if (kind !== 'markdown') return plain
  return (
    <article className="markdown" tabIndex={tabIndex}>
      <Markdown text={shown} note={file} />
    </article>
  )
})

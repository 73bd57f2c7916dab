/** File previews for the details pane and the full-page viewer. */
import { Suspense, useState } from 'react'
import { type Entry, viewUrl } from '../api/drive'
import { missingDecoder, scaledUrl } from '../api/pictures'
import { download } from '../state/download'
import { useQuery } from '../state/use-query'
import { Icon, kindOfFile } from '../ui/icons'
import { onDemand } from '../ui/on-demand'
import { isHeic, previewOf, thumbnailOf } from './kinds'
import { cancelWhenRemoved, useThumbnail } from './use-thumbnail'

const TextPreview = onDemand(
  () => import('./text-preview'),
  () => <p className="no-preview">The preview couldn’t be loaded. Reload the page.</p>,
)

interface ContentProps {
  entry: Entry
  isSmall?: boolean
  /** Called when the user chooses to download a file that the browser can't display. */
  onDownload?(entries: [Entry]): void
}

/**
 * Previews a file according to its type. `isSmall` selects the compact form for the details pane.
 */
export function Content({ entry, isSmall = false, onDownload = download }: ContentProps) {
  const kind = previewOf(entry)
  const url = viewUrl(entry)
  switch (kind) {
    case 'image':
      return <Image key={url} entry={entry} isSmall={isSmall} />
    case 'video':
      return isSmall ? (
        <Still entry={entry} />
      ) : (
        <Video key={url} entry={entry} onDownload={() => onDownload([entry])} />
      )
    case 'audio':
      // biome-ignore lint/a11y/useMediaCaption: people's own recordings have none
      return <audio key={url} src={url} controls preload="metadata" aria-label={entry.name} />
    case 'pdf':
      return isSmall || !navigator.pdfViewerEnabled ? (
        <NoPreview entry={entry} isSmall={isSmall} />
      ) : (
        // The browser's PDF viewer reads these options from the URL fragment.
        <iframe key={url} src={`${url}&navpanes=0`} title={entry.name} />
      )
    case 'text':
      return (
        <Suspense>
          <TextPreview key={url} entry={entry} isSmall={isSmall} />
        </Suspense>
      )
    default:
      return <NoPreview entry={entry} isSmall={isSmall} />
  }
}

function NoPreview({ entry, isSmall = true }: { entry: Entry; isSmall?: boolean }) {
  return (
    <div className="no-preview">
      <Icon name={entry.kind === 'directory' ? 'folder' : kindOfFile(entry.name)} />
      {!isSmall && <p>No preview available. Download the file to open it.</p>}
    </div>
  )
}

function Still({ entry }: { entry: Entry }) {
  const thumbnail = useThumbnail(entry)
  return thumbnail ? <img {...thumbnail} alt={entry.name} /> : <NoStill entry={entry} />
}

function NoStill({ entry }: { entry: Entry }) {
  const { value: missing } = useQuery((signal) => missingDecoder(entry, signal), entry.path)
  return (
    <div className="no-preview">
      <Icon name="video" />
      {missing && <p>For video thumbnails, the drive’s machine needs a working {missing}.</p>}
    </div>
  )
}

function Video({ entry, onDownload }: { entry: Entry; onDownload(): void }) {
  const [problem, setProblem] = useState<'unplayable' | 'no-picture'>()
  const [wantsSound, setWantsSound] = useState(false)
  if (problem !== undefined && !wantsSound) {
    return (
      <div className="no-preview">
        <Icon name="video" />
        <p role="status">
          This browser can't play this video. Download it to watch it in another app.
        </p>
        <button type="button" className="btn main" onClick={onDownload}>
          Download video
        </button>
        {problem === 'no-picture' && (
          <button type="button" className="btn line" onClick={() => setWantsSound(true)}>
            Play audio only
          </button>
        )}
      </div>
    )
  }
  return (
    // biome-ignore lint/a11y/useMediaCaption: people's own videos have none
    <video
      src={viewUrl(entry)}
      controls
      playsInline
      preload="metadata"
      aria-label={entry.name}
      onError={() => setProblem('unplayable')}
      // Without a video decoder (common for HEVC), browsers play only the audio and report no
      // error.
      onLoadedMetadata={({ currentTarget }) =>
        setProblem(currentTarget.videoWidth === 0 ? 'no-picture' : undefined)
      }
    />
  )
}

function Image({ entry, isSmall }: { entry: Entry; isSmall: boolean }) {
  const [failures, setFailures] = useState(0)
  const [loaded, setLoaded] = useState<string>()
  const scaled = isSmall ? thumbnailOf(entry) : isHeic(entry.name) && scaledUrl(entry, 'preview')
  // Try each source in turn. The last one covers a HEIC file that is named like a JPEG.
  const src = [...new Set([scaled || viewUrl(entry), viewUrl(entry), scaledUrl(entry, 'preview')])][
    failures
  ]
  if (src === undefined) return <NoImage entry={entry} />
  // The node takes seconds to generate a HEIC preview, so show the thumbnail until then.
  const placeholder = !isSmall && isHeic(entry.name) && loaded !== src && thumbnailOf(entry)
  return (
    <img
      ref={cancelWhenRemoved}
      className={placeholder ? 'loading' : undefined}
      style={placeholder ? { backgroundImage: `url("${placeholder}")` } : undefined}
      onLoad={() => setLoaded(src)}
      src={src}
      alt={entry.name}
      decoding="async"
      fetchPriority="high"
      onError={() => setFailures(failures + 1)}
    />
  )
}

function NoImage({ entry }: { entry: Entry }) {
  const { value: missing } = useQuery(
    async (signal) => isHeic(entry.name) && (await missingDecoder(entry, signal)),
    entry.path,
  )
  return (
    <div className="no-preview">
      <Icon name="image" />
      <p>This image can’t be displayed.</p>
      {missing && <p>This build of dps-node has no decoder for HEIC photos.</p>}
    </div>
  )
}

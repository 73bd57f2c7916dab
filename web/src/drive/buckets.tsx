/**
 * Shows the buckets that S3 clients have created. Their objects have keys rather than paths, so the
 * web app can't open them.
 */
import type { Entry } from '../api/drive'
import { ForAdmins } from '../ui/allowed'
import { Command } from '../ui/command'
import { formatBytes, plural } from '../ui/format'
import { Icon } from '../ui/icons'

/** Lists S3 buckets with their sizes. Renders nothing if there are none. */
export function Buckets({ buckets }: { buckets: readonly Entry[] }) {
  const [first] = buckets
  if (first === undefined) return null
  return (
    <section className="note buckets" aria-label="Buckets">
      <Icon name="archive" small />
      <div className="grow">
        {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
        <ul tabIndex={0}>
          {buckets.map(({ name, sizeBytes, sizeIsPartial, entries }) => (
            <li key={name}>
              <b>{name}</b>{' '}
              {sizeIsPartial
                ? 'You have access to part of this bucket'
                : `${formatBytes(sizeBytes)} in ${plural(entries, 'object')}`}
            </li>
          ))}
        </ul>
        <p>
          {buckets.length === 1 ? 'Open this bucket' : 'Open these buckets'} in an S3 client
          <ForAdmins>
            , or with <Command words={`ls ${first.path}`} />
          </ForAdmins>
        </p>
      </div>
    </section>
  )
}

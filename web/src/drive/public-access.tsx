/** Shows what anyone can do through S3 without an access key. */
import type { Entry } from '../api/drive'
import { listPublic, type PublicBucket } from '../api/public'
import { useIsAdmin } from '../state/person'
import {
  bucketOfPath,
  describePublic,
  makePrivate,
  nameOfBucket,
  publicBuckets,
} from '../state/public'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'

/** Renders the public access section of the details pane, if the entry is in a public bucket. */
export function PublicAccess({ entry }: { entry: Entry }) {
  const bucket = bucketOfPath(useStore(publicBuckets), entry.path)
  return bucket === undefined ? null : <InBucket entry={entry} bucket={bucket} />
}

function InBucket({ entry, bucket }: { entry: Entry; bucket: PublicBucket }) {
  const { path, kind } = entry
  const { value } = useQuery((signal) => listPublic(path, { signal }), JSON.stringify(bucket))
  return (
    <section>
      <h2>Public through S3</h2>
      {kind === 'file' && value && (
        <p className="small">
          {value.isReadable
            ? 'Anyone can read this file.'
            : 'Reading this file requires an access key.'}
        </p>
      )}
      <p className="small muted">
        In “{nameOfBucket(bucket)}”: {describePublic(bucket)}
      </p>
      <div className="flex">
        <MakePrivate bucket={bucket} />
      </div>
    </section>
  )
}

/**
 * Lists the public buckets on the Links page. Buckets that aren't folders of the drive appear only
 * there.
 */
export function PublicLines() {
  return useStore(publicBuckets).map((bucket) => <PublicLine key={bucket.path} bucket={bucket} />)
}

/** Describes a public bucket in a list item, with a button that makes it private. */
export function PublicLine({ bucket }: { bucket: PublicBucket }) {
  return (
    <li>
      <Icon name="globe" />
      <span className="grow">
        <span className="cut what">{nameOfBucket(bucket)}</span>
        <span className="caption own-line">Public S3 bucket. {describePublic(bucket)}</span>
      </span>
      <MakePrivate bucket={bucket} />
    </li>
  )
}

function MakePrivate({ bucket }: { bucket: PublicBucket }) {
  if (!useIsAdmin()) return null
  return (
    <button type="button" className="btn tiny line" onClick={() => void makePrivate(bucket)}>
      Make “{nameOfBucket(bucket)}” private
    </button>
  )
}

/** The commands `s3 public ls` and `rm`. */
import type { CliCommand } from '../api/session.js'
import { shown } from '../output/format.js'
import { publicJson, rightsOf } from '../output/public-buckets.js'

export const publicList: CliCommand = async (session) => {
  const { client } = await session.node()
  const { buckets } = await client.s3.listPublic({}, { signal: session.signal })
  if (session.json) {
    for (const bucket of buckets) session.value(publicJson(bucket))
  } else if (buckets.length === 0) session.note('no bucket is public')
  else {
    const rows = buckets.map((bucket) => [shown(bucket.path), rightsOf(bucket)])
    session.table([['BUCKET', 'ANYBODY MAY'], ...rows], 1)
  }
}

export const publicRemove: CliCommand = async (session, [given]) => {
  const { client } = await session.node()
  const bucket = String(given).replace(/^(s3:\/)?\/|\/$/g, '')
  await client.s3.withdrawPublic({ bucket }, { signal: session.signal })
  if (session.json) session.value({ event: 'withdrawn', bucket })
  else session.line(`${shown(bucket)} is private now`)
}

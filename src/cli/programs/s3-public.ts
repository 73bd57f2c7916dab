/** The `s3 public` commands, which list and revoke anonymous access to buckets. */

import type { CliCommand } from '../api/context.js'
import { shown } from '../output/format.js'
import { publicJson, rightsOf } from '../output/public-buckets.js'

/** Runs `s3 public ls`: lists the public buckets and what anonymous clients may do in each. */
export const publicList: CliCommand = async (context) => {
  const { client } = await context.node()
  const { buckets } = await client.s3.listPublic({}, { signal: context.signal })
  if (context.json) {
    for (const bucket of buckets) context.value(publicJson(bucket))
  } else if (buckets.length === 0) context.note('there are no public buckets')
  else {
    const rows = buckets.map((bucket) => [shown(bucket.path), rightsOf(bucket)])
    context.table([['BUCKET', 'ANYONE CAN'], ...rows], 1)
  }
}

/** Runs `s3 public rm`: revokes all anonymous access to a bucket. */
export const publicRemove: CliCommand = async (context, [given]) => {
  const { client } = await context.node()
  const bucket = String(given).replace(/^(s3:\/)?\/|\/$/g, '')
  await client.s3.withdrawPublic({ bucket }, { signal: context.signal })
  if (context.json) context.value({ event: 'withdrawn', bucket })
  else context.line(`${shown(bucket)} is now private`)
}

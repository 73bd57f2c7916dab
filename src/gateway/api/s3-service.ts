/** The API methods for the access keys of S3 programs, and for public buckets. */

import type { S3Service } from '../../contract/index.js'
import type { Buckets } from '../../drive/index.js'
import { isInScope } from '../../metadata/index.js'
import type { S3KeyControl } from '../services.js'
import type { ServiceMethods } from './methods.js'

/** AWS's first region, which all S3 programs know. */
export const S3_REGION = 'us-east-1'

/** @param endpoint returns the address for S3 programs */
export function s3Service(
  { s3Keys: keys, buckets }: { s3Keys: S3KeyControl; buckets: Pick<Buckets, 'public'> },
  endpoint: () => string,
): ServiceMethods<typeof S3Service> {
  return {
    createKey: {
      verb: 'login',
      async run({ path, readOnly }, { options }) {
        const { id, secret } = await keys.create({ path: path || '/', readOnly }, options)
        return { id, secret, endpoint: endpoint(), region: S3_REGION }
      },
    },
    listKeys: {
      verb: 'manage',
      async run(_, { options }) {
        const all = await keys.list(options)
        return {
          keys: all.map(({ id, path, readOnly, createdAtMs }) => ({
            id,
            path,
            readOnly,
            created: createdAtMs === 0 ? '' : new Date(createdAtMs).toISOString(),
          })),
        }
      },
    },
    removeKey: {
      verb: 'manage',
      async run({ id }, { options }) {
        await keys.remove(id, options)
        return {}
      },
    },
    listPublic: {
      verb: 'read',
      paths: ({ path }) => [path || '/'],
      isScoped: true,
      async run({ path }, { options, scope }) {
        const isOwn = path !== '' && isInScope(scope, path)
        const isReadable = isOwn && (await buckets.public.isReadable(path, options))
        return { buckets: await buckets.public.list({ ...options, scope }), isReadable }
      },
    },
    withdrawPublic: {
      verb: 'manage',
      paths: ({ bucket }) => [`/${bucket}`],
      async run({ bucket }, { options }) {
        await buckets.public.withdraw(bucket, options)
        return {}
      },
    },
  }
}

/** API methods for S3 access keys and public buckets. */

import type { S3Service } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { Buckets } from '../../drive/index.js'
import { isInScope, leadsToScope, rightsOfUser, type User } from '../../metadata/index.js'
import type { S3KeyControl, UserControl } from '../services.js'
import { checkDefaultScope, withOwnStart } from './credential-scope.js'
import type { ServiceMethods } from './methods.js'

/** The region that the node reports. It is AWS's original region, which every S3 client knows. */
export const S3_REGION = 'us-east-1'

export interface S3ServiceComponents {
  s3Keys: S3KeyControl
  buckets: Pick<Buckets, 'public'>
  people: Pick<UserControl, 'user' | 'users' | 'catchUp'>
}

/**
 * Implements the `S3Service`, which manages access keys and public buckets.
 *
 * @param endpoint returns the endpoint URL for S3 clients
 */
export function s3Service(
  { s3Keys: keys, buckets, people }: S3ServiceComponents,
  endpoint: () => string,
): ServiceMethods<typeof S3Service> {
  return {
    createKey: {
      verb: 'login',
      async run({ path, readOnly, user, showPast }, { principal, options }) {
        if (path === '' && user === '') await checkDefaultScope('key', principal, people, options)
        const rights = { path: path || '/', readOnly, ...(user !== '' && { user }) }
        if (user !== '') {
          await people.catchUp(options)
          checkSharesFolder(people.user(user), rights.path)
        }
        const { id, secret } = await withOwnStart({ paths: [rights.path], showPast }, (past) =>
          keys.create({ ...rights, ...past }, options),
        )
        return { id, secret, endpoint: endpoint(), region: S3_REGION }
      },
    },
    listKeys: {
      verb: 'manage',
      async run(_, { options }) {
        const all = await keys.list(options)
        return {
          keys: all.map(({ id, path, readOnly, user = '', isSuspended = false, createdAtMs }) => ({
            id,
            isSuspended,
            user,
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

/**
 * Rejects an S3 key whose path the user can't access. Unknown users are not rejected here, because
 * the commit reports them.
 *
 * @throws INVALID_ARGUMENT if the key could not access anything
 */
function checkSharesFolder(user: User | undefined, path: string): void {
  if (user === undefined || leadsToScope(rightsOfUser(user).paths, path)) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `${user.name} does not have access to ${path.slice(0, 200)}`,
  )
}

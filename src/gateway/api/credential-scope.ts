/** The default reach of a new token, device or S3 key, in folders and in time. */

import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import { rightsOfUser } from '../../metadata/index.js'
import type { Principal } from '../access/principal.js'
import type { UserControl } from '../services.js'

const HINTS = {
  token:
    'add --path FOLDER, or --path / for the whole drive; token create also has --metrics and --admin',
  device: 'add --user NAME or --path FOLDER, or --path / for the whole drive',
  key: 'add --path BUCKET, or --path / for the whole drive; s3 key create also has --user NAME',
}

/**
 * Checks that a credential may get all of the caller's folders although the request names none.
 * Admins create credentials for other people and programs, so they have to choose once the drive
 * has other people's files. The owner's own account, which is the only user and an admin, doesn't
 * count.
 *
 * @throws FAILED_PRECONDITION if the caller has to choose
 */
export async function checkDefaultScope(
  kind: keyof typeof HINTS,
  { verbs, user }: Principal,
  people: Pick<UserControl, 'users'>,
  options: AbortOptions,
): Promise<void> {
  if (!verbs.has('manage')) return
  const users = await people.users(options)
  const others = users.filter(({ name }) => name !== user)
  const [first] = others
  if (first === undefined || (users.length === 1 && rightsOfUser(first).role === 'admin')) return
  throw new DpsError(
    'FAILED_PRECONDITION',
    `choose what the ${kind} may access, because it could otherwise read other people's files`,
    { hint: HINTS[kind] },
  )
}

/**
 * Creates a credential. It starts without the past if the request limits it to folders and doesn't
 * ask for their past. Otherwise it sees what its user or its parent token sees.
 *
 * @param create commits the credential with the given additional field
 * @throws FAILED_PRECONDITION if some members are too old to hide the past
 */
export async function withOwnStart<T>(
  { paths, showPast }: { paths: readonly string[]; showPast: boolean },
  create: (field: { hidesPast?: true }) => Promise<T>,
): Promise<T> {
  if (showPast || paths.length === 0 || paths.includes('/')) return create({})
  return create({ hidesPast: true }).catch((cause) => {
    if (toDpsError(cause).reason !== 'OLDER_MEMBERS') throw cause
    throw new DpsError(
      'FAILED_PRECONDITION',
      "some members run an older version of dps-node, which can't hide a folder's past from a token, device or key",
      {
        cause,
        reason: 'OLDER_MEMBERS',
        hint: 'add --show-past, or update the members that this lists: dps-node cluster status',
      },
    )
  })
}

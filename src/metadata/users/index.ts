/** The records of users, tokens and S3 keys, with their commands. */
export { type AccessCommand, decodeToken, encodeToken, encodeTotals } from './codec.js'
export { ACCESS_COMMANDS, retireAuthority } from './commands.js'
export { checkDeviceName, TOKENS_REMOVED_MAX } from './limits.js'
export { checkLinkRoom, linkQuota } from './link-quota.js'
export {
  LOGIN_COMMANDS,
  LOGINS,
  LOGINS_MAX,
  type LoginCommand,
  type LoginRecord,
  readLogins,
} from './logins.js'
export {
  ACCESS_TOTALS_KEY,
  AUTHORITY_KEY,
  isRetired,
  listS3Keys,
  listTokens,
  listUsers,
  nameOfAuthority,
  readAuthority,
  readToken,
  readUser,
  withoutSecrets,
} from './records.js'
export {
  authorName,
  authorOf,
  checkedRights,
  commonPaths,
  hasEnded,
  loginVersion,
  mayManage,
  mayWrite,
  scopeOfCaller,
} from './rights.js'
export { decodeS3Key, type S3KeyRecord } from './s3-codec.js'
export { S3_COMMANDS, s3KeyKey } from './s3-commands.js'
export { secretHashOf, tokenFrom } from './secrets.js'
export { checkStarsFit, personOf, readStars, type Star, setStars, starsFit } from './stars.js'
export {
  type AccessToken,
  type AuthorityName,
  type CertificateAuthority,
  type Passkey,
  type PasswordHash,
  ROLES,
  SHARE_KINDS,
  type ShareKind,
  type User,
  type UserRole,
} from './types.js'

/** The records of users, tokens and S3 keys, with their commands. */
export { type AccessCommand, decodeToken, encodeToken, encodeTotals } from './codec.js'
export { ACCESS_COMMANDS } from './commands.js'
export { TOKENS_REMOVED_MAX } from './limits.js'
export {
  ACCESS_TOTALS_KEY,
  listTokens,
  listUsers,
  readAuthority,
  readToken,
  readUser,
  withoutSecrets,
} from './records.js'
export { decodeS3Key, type S3KeyRecord } from './s3-codec.js'
export { S3_COMMANDS, s3KeyKey } from './s3-commands.js'
export {
  type AccessToken,
  type CertificateAuthority,
  type Passkey,
  type PasswordHash,
  ROLES,
  SHARE_KINDS,
  type ShareKind,
  type User,
  type UserRole,
} from './types.js'

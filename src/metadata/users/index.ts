/** Users, tokens and S3 keys in the replicated state: their records and commands. */
export type {
  AccessToken,
  AuthorityName,
  DeviceRecord,
  Grant,
  ListedPlace,
  LoginRecord,
  PairStatus,
  Passkey,
  PasswordHash,
  QuestionRecord,
  S3KeyRecord,
  ShareKind,
  Star,
  User,
  UserRole,
} from '../../wire/state/types.js'
export { ACCESS_COMMANDS, retireAuthority } from './commands.js'
export * from './devices.js'
export { followChanges } from './follow-changes.js'
export { checkGrowth, type GrantGrowth, growthByMove, growthByToken } from './grant-budget.js'
export { affectedGrants, COST_BYTES_MAX, costOfToken, tooManyGrants } from './grant-cost.js'
export { grantsOrPaths, isMissing, readGrants, suspendedGrants } from './grants.js'
export { checkDeviceName, checkPaths, TOKENS_REMOVED_MAX } from './limits.js'
export { checkLinkQuota, linkQuota } from './link-quota.js'
export {
  LOGIN_COMMANDS,
  LOGINS,
  LOGINS_MAX,
  readLogins,
} from './logins.js'
export { listLostLinks } from './lost-links.js'
export { pathsWithPast } from './past-reach.js'
export * from './questions.js'
export {
  ACCESS_TOTALS,
  ACCESS_TOTALS_KEY,
  AUTHORITY_KEY,
  credentialKey,
  isRetired,
  listS3Keys,
  listTokens,
  listUsers,
  nameOfAuthority,
  type Rights,
  readAuthority,
  readToken,
  readUser,
  rightsOfUser,
  S3_KEYS,
  s3KeyKey,
  TOKENS,
  withoutSecrets,
} from './records.js'
export * from './rights.js'
export { S3_COMMANDS } from './s3-commands.js'
export { secretHashOf, tokenFrom } from './secrets.js'
export { checkStarsFit, personOf, readStars, setStars, starsFit } from './stars.js'
export * from './types.js'
export * from './unbound-grants.js'

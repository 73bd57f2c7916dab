/** The gateway's interface to users, tokens, S3 keys and the certificate authority. */
export { AuthorityStore } from './certificate-store.js'
export { AccessDirectory } from './directory.js'
export { type S3Key, S3Keys, type S3KeyWithSecret } from './s3-keys.js'
export { SyncQuestions } from './sync-questions.js'

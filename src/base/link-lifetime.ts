/** Default lifetime of a share link, in days. Used by both the CLI and the web app. */
export const LINK_DAYS = 30

/** For how long a link for guests works if nobody says otherwise, in the terminal and in the web app. */
export const LINK_DAYS = 30

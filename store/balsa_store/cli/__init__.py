"""The actions of `balsa store` that work on members and their files, without a supervised cluster."""

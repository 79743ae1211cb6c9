"""This package generates the commands and options that Redis 8 has and Valkey 9.1 lacks."""

"""The `gaps` ordering, for tables whose ids rise with each insert but become visible in any
order.
"""

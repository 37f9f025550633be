"""The ACLs that bridge needs: listing, formatting and probing them."""
